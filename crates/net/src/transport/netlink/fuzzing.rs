//! What `tests/fuzz` answers in place of the kernel.

use super::{
    Assignment, addresses, links, message, routes,
    without::{Route, v6_address},
};
use crate::fuzzing::texts;

/// Each address in the input is the same when it is written and read again.
pub fn dump(input: &[u8]) -> bool {
    let routes =
        message::messages(input).filter_map(|one| routes::default_route(*one.payload.first()?, one.payload));
    assert!(routes.count().max(links::uses(input).len()) <= message::messages(input).count());
    let found = addresses::listed(input);
    assert!(found.iter().all(|entry| addresses::listed(&addresses::encoded(entry, 0)).contains(entry)));
    message::progress(input).is_ok() && !found.is_empty()
}

pub fn samples() -> Vec<Vec<u8>> {
    let ips = [[192, 0, 2, 1].into(), [0x2001, 0xdb8, 0, 0, 0, 0, 0, 1].into()];
    ips.map(|ip| addresses::encoded(&Assignment { ip, index: 2, prefix: 24 }, 0)).into()
}

/// Reads the input as a line of each table in `/proc/net`.
pub fn table(input: &[u8]) -> bool {
    let line = String::from_utf8_lossy(input);
    [Route::v4(&line).is_some(), Route::v6(&line).is_some(), v6_address(&line).is_some()].contains(&true)
}

pub fn tables() -> Vec<Vec<u8>> {
    let ip = format!("20010db8{:024x}", 1);
    texts(&[
        "eth0 00000000 010200C0 0003 0 0 100 00000000 0 0 0",
        &format!("{ip} 40 {ip} 00 {ip} 00000400 00000001 00000000 00000003 eth0"),
        &format!("{ip} 02 40 00 80 eth0"),
    ])
}
