//! Fuzz targets for input from the system: HTTP proxies, router advertisements, `/proc` and the address book.
//!
//! The functions come in pairs. The first parses an input, and returns whether it was accepted. The second,
//! named in the plural, returns valid inputs as seeds.

use std::net::Ipv4Addr;

use warren_base::{files::mounts::MountTable, memory::machine::Machine};
use warren_net::internal::{
    connections::address_book::file,
    fuzzing::{round_trip, script, texts},
    transport::{Unsecured, nat64, proxy},
};

/// Reads the input as `https_proxy`, as a host, as `no_proxy`, and as the answer to CONNECT. Asserts that
/// none of them can inject a header line into a request.
pub(super) fn http_proxy(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let (host, exempt) = text.split_once(',').unwrap_or((&text, ""));
    assert!(!proxy::is_proxied(host, 443, exempt) || !host.contains([' ', '\r', '\n']));
    let is_url = proxy::parse(&text).map(|(_, headers)| assert!(headers.lines().count() <= 1)).is_ok();
    smol::future::block_on(proxy::read_answer(&mut Unsecured::new(script(input)))).is_ok() || is_url
}

pub(super) fn http_proxies() -> Vec<Vec<u8>> {
    texts(&[
        "http://ada:p%40ss@proxy.example:3128/",
        "[2001:db8::1]:8080",
        "HTTP/1.1 200 OK\r\nVia: x\r\n\r\n",
    ])
}

/// Parses the option of a router advertisement that has the prefix of a NAT64. Asserts that an IPv4 address
/// which is embedded with that prefix can be extracted again.
pub(super) fn nat64_option(input: &[u8]) -> bool {
    let Some((prefix, _)) = nat64::Prefix::of_option(input) else { return false };
    let ip = Ipv4Addr::new(192, 0, 2, 1);
    assert_eq!(prefix.extract(prefix.embed(ip)), Some(ip), "{prefix}");
    true
}

pub(super) fn nat64_options() -> Vec<Vec<u8>> {
    vec![[&[38, 2, 1, 0, 0, 0x64, 0xff, 0x9b][..], &[0; 8]].concat()]
}

/// Reads the input as the list of mounts, and as each file that tells the limits of memory.
pub(super) fn machine(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    Machine::read(&|_| text.to_string()).total > 0
        || MountTable::parse(&text).disk("/mnt/usb disk".as_ref()).is_some()
}

pub(super) fn machines() -> Vec<Vec<u8>> {
    texts(&[
        "MemTotal: 65536 kB\nMax data size 8192 8192 bytes\n0::/a/b\n",
        "21 20 8:1 / /mnt/usb\\040disk rw - vfat /dev/sda1 rw\n",
    ])
}

/// Parses the input as the file of the address book, and checks that it survives a round trip.
pub(super) fn address_book(input: &[u8]) -> bool {
    round_trip(input, &|bytes| {
        let peers = file::from_text(&String::from_utf8_lossy(bytes)).peers;
        (!peers.is_empty()).then(|| file::to_text(&peers).into())
    })
}

pub(super) fn address_books() -> Vec<Vec<u8>> {
    texts(&[
        "# warren address book 1\n/ip4/192.0.2.1/tcp/1/p2p/PEER missed=1\n/dns/a.example/tcp/2/p2p/PEER missed=1\n",
    ])
}
