//! What `tests/fuzz` answers in place of the kernel.

use super::{Assignment, addresses, links, message, routes};

/// Each address in the input is the same when it is written and read again.
pub(crate) fn dump(input: &[u8]) -> bool {
    let routes =
        message::messages(input).filter_map(|one| routes::default_route(*one.payload.first()?, one.payload));
    assert!(routes.count().max(links::uses(input).len()) <= message::messages(input).count());
    let found = addresses::listed(input);
    assert!(found.iter().all(|entry| addresses::listed(&addresses::encoded(entry, 0)).contains(entry)));
    message::progress(input).is_ok() && !found.is_empty()
}

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let ips = [[192, 0, 2, 1].into(), [0x2001, 0xdb8, 0, 0, 0, 0, 0, 1].into()];
    ips.map(|ip| addresses::encoded(&Assignment { ip, index: 2, prefix: 24 }, 0)).into()
}
