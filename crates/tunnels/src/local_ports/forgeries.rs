//! Has the kernel drop the datagrams with which a job could pass for another machine.
//!
//! Any user can send from a foreign IPv6 address. The receiver cannot tell, since `IPV6_PKTINFO` names the interface of
//! the destination address even if the datagram has come through loopback. A socket filter sees the real interface.

use std::mem::MaybeUninit;

use socket2::{SockFilter, Socket, Type};
use warren_base::logs;

/// Maximum number of waiting datagrams that are discarded. A socket's buffer holds fewer.
const DISCARDED_DATAGRAMS: usize = 1 << 16;

// The instructions and offsets of linux/filter.h.
const LOAD: u16 = 0x20;
const JUMP_IF_CONSTANT: u16 = 0x15;
const JUMP_IF_INDEX: u16 = 0x1d;
const COPY_TO_INDEX: u16 = 0x07;
const RETURN: u16 = 0x06;
const PROTOCOL: u32 = libc::SKF_AD_OFF.cast_unsigned();
const PACKET_TYPE: u32 = PROTOCOL + 4;
const INTERFACE_TYPE: u32 = PROTOCOL + 28;
const SOURCE: u32 = libc::SKF_NET_OFF.cast_unsigned() + 8;
const DESTINATION: u32 = SOURCE + 16;

/// The type of a multicast packet that this machine has sent to itself.
const PACKET_LOOPBACK: u32 = 5;

/// Whether a socket is one at which a foreign address counts as proof of another machine, and can be forged.
pub(super) fn can_reach(socket: &Socket) -> bool {
    let addr = socket.local_addr().ok().and_then(|addr| addr.as_socket_ipv6());
    addr.is_some_and(|addr| !addr.ip().is_loopback()) && socket.r#type().is_ok_and(|kind| kind == Type::DGRAM)
}

/// Drops each IPv6 datagram from this machine whose source is not its destination, as it is unless a program chooses
/// another.
pub(super) fn shut_out(socket: &Socket) {
    // A jump skips the given number of instructions. Each of the four comparisons has four.
    let mut filter = vec![
        SockFilter::new(LOAD, 0, 0, PROTOCOL),
        SockFilter::new(JUMP_IF_CONSTANT, 0, 20, libc::ETH_P_IPV6.cast_unsigned()),
        SockFilter::new(LOAD, 0, 0, INTERFACE_TYPE),
        SockFilter::new(JUMP_IF_CONSTANT, 2, 0, libc::ARPHRD_LOOPBACK.into()),
        SockFilter::new(LOAD, 0, 0, PACKET_TYPE),
        SockFilter::new(JUMP_IF_CONSTANT, 0, 16, PACKET_LOOPBACK),
    ];
    for offset in [0, 4, 8, 12] {
        filter.extend([
            SockFilter::new(LOAD, 0, 0, SOURCE + u32::from(offset)),
            SockFilter::new(COPY_TO_INDEX, 0, 0, 0),
            SockFilter::new(LOAD, 0, 0, DESTINATION + u32::from(offset)),
            SockFilter::new(JUMP_IF_INDEX, 0, 13 - offset, 0),
        ]);
    }
    filter.extend([SockFilter::new(RETURN, 0, 0, u32::MAX), SockFilter::new(RETURN, 0, 0, 0)]);
    if let Err(e) = socket.attach_filter(&filter) {
        logs::warn!("a job can pass for another machine at a forwarded UDP port: {e}");
    }
}

/// Discards the datagrams that have arrived without the filter. The socket must not block.
pub(super) fn discard_waiting(socket: &Socket) {
    for _ in 0..DISCARDED_DATAGRAMS {
        if socket.recv(&mut [MaybeUninit::uninit()]).is_err() {
            return;
        }
    }
}
