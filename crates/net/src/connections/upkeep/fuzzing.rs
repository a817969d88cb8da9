//! What `tests/fuzz` sends on a new stream: the negotiation of its protocol, and the messages of identify.

use libp2p::{StreamProtocol, core::upgrade::Version};
use multistream_select::{dialer_select_proto, listener_select_proto};
use smol::future::block_on;

use super::info::{self, Info};
use crate::{
    connections::limits,
    fuzzing::{key, parsed, peer, script},
    protocols::frame,
    scope::Networks,
};

const PROTOCOL: StreamProtocol = StreamProtocol::new("/ipfs/id/1.0.0");

/// Reads the input as the dialer of a stream and as its listener.
///
/// # Panics
/// If more of a peer's lists is kept than their limit.
pub fn stream(input: &[u8]) -> bool {
    let streams = [
        block_on(dialer_select_proto(script(input), [PROTOCOL], Version::V1Lazy)),
        block_on(listener_select_proto(script(input), [PROTOCOL])),
    ];
    let mut known = Info::default();
    for (_, mut stream) in streams.into_iter().flatten() {
        let mut info = Info::default();
        while let Ok(message) = block_on(frame::read_bytes(&mut stream, limits::IDENTIFY_READ_BYTES))
            && info.add(&message, &peer(1), &Networks::default()).is_some()
        {
            known.update(&info);
            let lists = &known.introduction;
            let addresses = lists.listen_addrs.iter().map(|addr| addr.len() + limits::IDENTIFY_ITEM_BYTES);
            let names = lists.protocols.iter().map(|name| name.as_ref().len() + limits::IDENTIFY_ITEM_BYTES);
            assert!(addresses.sum::<usize>().max(names.sum()) <= limits::IDENTIFY_LIST_BYTES);
        }
    }
    !known.introduction.listen_addrs.is_empty()
}

pub fn samples() -> Vec<Vec<u8>> {
    let mut message = info::identity_fields(&key(1).public(), "warren");
    info::add_metered_flag(&mut message, true);
    for addr in ["/ip4/198.51.100.1/tcp/1", &format!("/ip6/::1/udp/1/quic-v1/p2p/{}", peer(1))] {
        info::add_address(&mut message, &parsed(addr));
    }
    let frame = info::frame(message, &[PROTOCOL], &parsed("/ip4/192.0.2.1/tcp/2"));
    vec![[&b"\x13/multistream/1.0.0\n\x0f/ipfs/id/1.0.0\n"[..], &frame, &frame].concat()]
}
