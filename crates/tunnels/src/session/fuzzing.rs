//! What `tests/fuzz` gives one end of a tunnel.

use std::time::{Duration, Instant};

use super::{ACK, Channel, DATA, OPEN, OPEN_EXTRA, PLACES, REFUSAL, SendLog, Session};
use crate::{
    channel::Reason,
    limits::{self, CHANNEL_NAME_BYTES},
};

const SERVICES: [&str; 3] = ["22", "53/udp", "echo"];

/// Runs a script of what the peer sends and the driver does. The first byte selects the role, and each step has four bytes: what
/// happens, a kind, a channel and a value.
///
/// # Panics
/// If the session panics, or holds more than its limits allow.
pub fn tunnel(script: &[u8]) {
    let Some((&role, steps)) = script.split_first() else { return };
    let places = if role & 2 == 2 { 3 } else { limits::TUNNEL_CHANNELS };
    let mut session = Session::<()>::new(role & 1 == 1, 7, places);
    let mut now = Instant::now();
    let mut copies = Vec::new();
    let mut result = hello(&mut session, 1, 0);
    for &[action, kind, id, value] in steps.as_chunks().0 {
        if result.is_err() {
            return;
        }
        // Small numbers are the likely ones.
        let (id, count) = (u32::from(id % 8), usize::from(value) << (action >> 5));
        match action % 16 {
            0..=4 => result = frame(&mut session, kind % 19, id, count),
            5 => result = session.receive(&[kind, id as u8, value][..=usize::from(action >> 4) % 3]),
            6 => result = hello(&mut session, 1 + u8::from(kind > 200), value.into()),
            7 => {
                let offset = if kind < 200 { 0 } else { kind.into() };
                copies.extend(
                    [session.log.tunnel, id, offset, count as u32].map(u32::to_be_bytes).as_flattened(),
                );
                copies.resize(copies.len() + count, value);
                if !session.receive_copies(&mut copies) {
                    copies.clear();
                }
            }
            8 if session.is_initiator => session.open(SERVICES[usize::from(kind) % 3].into(), ()),
            9 => {
                let written = session.log.unwritten().len().min(count * 16);
                session.log.on_written(written);
                session.log.copies.clear();
            }
            10 => {
                now += Duration::from_millis(count as u64);
                session.log.set_window_from_free_bytes(limits::TUNNEL_BYTES / 255 * usize::from(kind));
                session.trim();
            }
            _ => {
                let at = id as usize % session.channels.len().max(1);
                if let Some((channel, _)) = session.channels.get_mut(at) {
                    act(channel, &mut session.log, session.is_initiator, kind, count);
                }
            }
        }
        session.channels.retain(|(channel, _)| !channel.is_closed());
        session.admit(now);
        assert!(session.is_initiator || session.channels.len() <= places);
        assert!(session.channels.iter().all(|(channel, _)| channel.memory() <= limits::TUNNEL_WINDOW_MOST));
        assert!(
            session.log.written <= session.log.len() && session.partial_frame.len() <= 9 + CHANNEL_NAME_BYTES
        );
    }
}

/// The responder of a tunnel, which has accepted one channel.
pub(crate) fn with_channel() -> Session<()> {
    let mut session = Session::new(false, 7, limits::TUNNEL_CHANNELS);
    assert!(hello(&mut session, 1, 0).and_then(|()| frame(&mut session, OPEN, 1, 1)).is_ok());
    session.admit(Instant::now());
    session.channels[0].0.accept(&mut session.log);
    session
}

/// Data of the peer for that channel.
pub(crate) fn receive_data(session: &mut Session<()>, bytes: &[u8]) -> Result<(), Reason> {
    session.receive(&[&[DATA, 0, 0, 0, 1][..], &(bytes.len() as u32).to_be_bytes(), bytes].concat())
}

/// A new stream from this session of the peer, which has so many bytes more than it has acknowledged.
fn hello(session: &mut Session<()>, peer: u8, more: u32) -> Result<(), Reason> {
    let mut hello = REFUSAL;
    hello[7] = peer;
    hello[8..16].copy_from_slice(&session.id);
    hello[16..].copy_from_slice(&session.log.acknowledged.wrapping_add(more).to_be_bytes());
    session.on_hello(&hello).map(drop)
}

/// A frame of the peer, with what has to follow it, and after the peer's places.
fn frame(session: &mut Session<()>, kind: u8, id: u32, count: usize) -> Result<(), Reason> {
    if kind != PLACES && session.places.theirs.is_none() && session.partial_frame.is_empty() {
        frame(session, PLACES, 0, limits::TUNNEL_CHANNELS)?;
    }
    let (value, payload) = match kind {
        DATA => (count as u32, vec![7; count]),
        OPEN | OPEN_EXTRA => (SERVICES[count % 3].len() as u32, SERVICES[count % 3].into()),
        ACK => (session.log.acknowledged.wrapping_add(count as u32), Vec::new()),
        _ => (count as u32, Vec::new()),
    };
    session.receive(&[&[kind][..], &id.to_be_bytes(), &value.to_be_bytes(), &payload].concat())
}

/// What the socket of a channel causes.
fn act(channel: &mut Channel, log: &mut SendLog, is_initiator: bool, kind: u8, count: usize) {
    match kind % 16 {
        0 => channel.abort(Reason::Lost, log),
        _ if !channel.is_accepted && is_initiator => {}
        _ if !channel.is_accepted => channel.accept(log),
        1 if !channel.has_sent_all => channel.finish(log),
        2 => channel.trim(log),
        3..=9 => channel.consume(channel.unread().len().min(count), log),
        _ => channel.send(&vec![7; channel.sendable_bytes(log).min(count)], log),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn random_scripts_do_no_harm() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..2000 {
            super::tunnel(&(0..801).map(|_| random.u8(..)).collect::<Vec<_>>());
        }
    }
}
