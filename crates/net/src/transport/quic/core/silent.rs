//! Makes the dials of an address cheap at which nobody has answered several of them. Pure.
//!
//! A dial repeats its first datagram of 1,200 bytes five times. To a silent address it sends that datagram once. If a
//! warren was there before, it sends only *knocks*: short packets with a connection ID that this warren has issued. The
//! warren answers them with a stateless reset, also after a restart. Any datagram from the address lets the dial go on.

use std::{net::SocketAddr, time::Instant};

use super::filter::ID_BYTES;
use crate::transport::limits;

/// The beginning of a packet with a short header, up to the end of the connection ID.
pub(super) type Door = [u8; 1 + ID_BYTES];

/// The addresses of the latest connections and dials that have ended, the oldest first.
#[derive(Default)]
pub(super) struct SilentAddresses(Vec<Address>);

struct Address {
    remote: SocketAddr,
    door: Option<Door>,
    /// Unanswered dials in a row.
    misses: u32,
}

/// What a dial may send until the address answers.
#[derive(Clone, Copy)]
pub(super) enum Restraint {
    OneDatagram,
    Nothing,
    Knocks { door: Door, since: Instant, due: Instant },
}

impl SilentAddresses {
    pub(super) fn on_ended(&mut self, remote: SocketAddr, door: Option<Door>, is_unanswered: bool) {
        if door.is_none() && !is_unanswered {
            return;
        }
        let known = self.position(remote).map(|at| self.0.remove(at));
        let mut address = known.unwrap_or(Address { remote, door, misses: 0 });
        address.door = door.or(address.door);
        address.misses = address.misses.wrapping_add(is_unanswered.into());
        if self.0.len() == limits::QUIC_SILENT_ADDRESSES {
            self.0.remove(0);
        }
        self.0.push(address);
    }

    /// Returns whether dials of the sender may be restrained.
    pub(super) fn on_datagram(&mut self, from: SocketAddr) -> bool {
        let address = self.0.iter_mut().find(|address| address.misses > 0 && address.remote == from);
        address.is_some_and(|address| std::mem::take(&mut address.misses) >= limits::QUIC_SILENT_DIALS)
    }

    pub(super) fn restraint(&self, remote: SocketAddr, now: Instant) -> Option<Restraint> {
        let Address { door, misses, .. } = self.0[self.position(remote)?];
        (misses >= limits::QUIC_SILENT_DIALS).then_some(match door {
            Some(door) if !misses.is_multiple_of(limits::QUIC_KNOCKING_DIALS) => {
                Restraint::Knocks { door, since: now, due: now }
            }
            _ => Restraint::OneDatagram,
        })
    }

    fn position(&self, remote: SocketAddr) -> Option<usize> {
        self.0.iter().position(|address| address.remote == remote)
    }
}
