//! Who may use a lasting proxy.

use std::{
    io::{Read, Write},
    net::TcpStream,
};

use warren_lab::Host;

use super::network::{Home, on};
use crate::net::PATIENCE;

const NOBODY: u32 = 65_534;

/// Connects as a user of a host. A socket belongs to the user of the thread that has created it.
fn connect_as(host: &Host, user: u32, proxy: &str) -> TcpStream {
    let stream = on(host, || {
        rustix::thread::set_thread_uid(rustix::process::Uid::from_raw(user)).expect("root may");
        TcpStream::connect(proxy).expect("connects")
    });
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    stream
}

/// Returns the statuses of a CONNECT to a device, and of a request for the auto-configuration file.
fn statuses(host: &Host, user: u32, proxy: &str) -> [String; 2] {
    ["CONNECT 192.168.1.20:80", "GET /proxy.pac"].map(|start| {
        let mut stream = connect_as(host, user, proxy);
        write!(stream, "{start} HTTP/1.1\r\nHost: {proxy}\r\n\r\n").expect("writes");
        let mut line = [0; 12];
        stream.read_exact(&mut line).expect("a response");
        String::from_utf8_lossy(&line[9..]).into()
    })
}

#[test]
#[ignore = "needs root and iproute2"]
fn a_saved_proxy_serves_other_users_and_other_machines_only_on_request() {
    let home = Home::start(&["192.168.1.0/24"]);
    let laptop = &home.laptop.host;
    let save = |words: &str| {
        let ended = home.laptop.run(&format!("forward --save {words} router"));
        assert_eq!(ended.code, Some(0), "{ended:?}");
    };
    save("--socks 1080");
    assert_eq!(statuses(laptop, NOBODY, "127.0.0.1:1080"), ["403"; 2]);
    save("--socks 1080 --all-users");
    assert_eq!(statuses(laptop, NOBODY, "127.0.0.1:1080"), ["200"; 2]);

    // The router's machine stands for a device in the laptop's LAN.
    save("--socks 0.0.0.0:1081 --from 203.0.113.0/24");
    assert_eq!(statuses(&home.router.host, NOBODY, "203.0.113.2:1081"), ["200"; 2]);
    assert_eq!(statuses(laptop, NOBODY, "127.0.0.1:1081"), ["403"; 2]);
    save("--socks 0.0.0.0:1081 --from 203.0.113.128/25");
    assert_eq!(statuses(&home.router.host, 0, "203.0.113.2:1081"), ["403"; 2]);
    assert_eq!(statuses(laptop, 0, "127.0.0.1:1081"), ["200"; 2]);
}
