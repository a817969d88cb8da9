//! What `tests/fuzz` sends in the byte stream of a channel to a UDP port.

use std::{
    io::Read,
    task::{Context, Waker},
    time::Instant,
};

use socket2::{Domain, Socket, Type};
use warren_net::internal::fuzzing::parsed;

use super::TunnelEnd;
use crate::session::fuzzing::{receive_data, with_channel};

/// The first byte is the size of the frames in which the rest arrives.
///
/// # Panics
/// If the port gets other datagrams than the stream has.
pub fn stream(input: &[u8]) -> bool {
    let Some((&size, bytes)) = input.split_first() else { return false };
    let Ok((ours, port)) = Socket::pair(Domain::UNIX, Type::DGRAM, None) else { return false };
    let (Ok(mut end), Ok(())) =
        (TunnelEnd::new(ours.into(), parsed("53/udp"), None, Instant::now()), port.set_nonblocking(true))
    else {
        return false;
    };
    let (mut session, mut arrived, mut buffer) = (with_channel(), Vec::new(), vec![0; bytes.len()]);
    for frame in bytes.chunks(1 + usize::from(size)) {
        if receive_data(&mut session, frame).is_err() {
            break;
        }
        let (channel, log) = (&mut session.channels[0].0, &mut session.log);
        while end.write_datagram(channel, log, &mut Context::from_waker(Waker::noop())).is_ready() {
            if let Ok(length) = (&port).read(&mut buffer) {
                arrived.extend([&(length as u16).to_be_bytes(), &buffer[..length]].concat());
            }
        }
    }
    assert!(bytes.starts_with(&arrived) && arrived.len() + end.memory() <= bytes.len());
    arrived == bytes
}

pub fn samples() -> Vec<Vec<u8>> {
    vec![b"\x02\0\x05query\0\0\0\x01x".to_vec()]
}
