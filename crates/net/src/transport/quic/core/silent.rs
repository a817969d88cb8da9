//! Reduces the traffic of dials to a *silent* address, at which several dials in a row went unanswered.
//!
//! A normal dial repeats its first datagram of 1,200 bytes five times. To a silent address it sends that
//! datagram once. If a warren node was there before, the dial sends only *knocks*: short packets with a
//! connection ID that the remote node issued for an earlier connection. That node answers a knock with a
//! stateless reset, even after a restart. Any datagram from the address lets the dial continue normally.
//!
//! The socket's state machine (`core.rs`) keeps one [`SilentAddresses`], and `connection/silence.rs` applies
//! the [`Restraint`].

use std::{net::SocketAddr, time::Instant};

use super::filter::ID_BYTES;
use crate::transport::limits;

/// Maximum number of addresses of closed connections and unanswered dials that a socket remembers, at 48
/// bytes each.
const QUIC_SILENT_ADDRESSES: usize = 32;

/// The start of a knock: a short packet header, up to the end of the connection ID.
pub(super) type KnockHeader = [u8; 1 + ID_BYTES];

/// The addresses of the latest connections and dials that have ended, the oldest first.
#[derive(Default)]
pub(super) struct SilentAddresses(Vec<Address>);

struct Address {
    remote: SocketAddr,
    /// Known if a warren node was connected at this address.
    knock_header: Option<KnockHeader>,
    /// The number of unanswered dials in a row.
    unanswered_dials: u32,
}

/// A limit on what a dial may send until the address answers.
#[derive(Clone, Copy)]
pub(super) enum Restraint {
    /// The first datagram of the handshake, without retransmissions.
    OneDatagram,
    /// No packet at all, as after `OneDatagram` has been used up.
    Nothing,
    /// Only knocks, at growing intervals.
    Knocks { knock_header: KnockHeader, dial_began_at: Instant, next_knock_at: Instant },
}

impl SilentAddresses {
    /// Records that a connection or a dial to `remote` has ended. The oldest address is forgotten if the list
    /// is full.
    pub(super) fn on_ended(
        &mut self,
        remote: SocketAddr,
        knock_header: Option<KnockHeader>,
        is_unanswered: bool,
    ) {
        if knock_header.is_none() && !is_unanswered {
            return;
        }
        let known = self.position(remote).map(|at| self.0.remove(at));
        let mut address = known.unwrap_or(Address { remote, knock_header, unanswered_dials: 0 });
        address.knock_header = knock_header.or(address.knock_header);
        address.unanswered_dials = address.unanswered_dials.wrapping_add(is_unanswered.into());
        if self.0.len() == QUIC_SILENT_ADDRESSES {
            self.0.remove(0);
        }
        self.0.push(address);
    }

    /// Records that `from` has sent a datagram, which ends its silence. Returns whether it was silent until
    /// now, in which case dials under way may still have a restraint.
    pub(super) fn on_datagram(&mut self, from: SocketAddr) -> bool {
        let has_unanswered_dials =
            |address: &&mut Address| address.unanswered_dials > 0 && address.remote == from;
        let Some(address) = self.0.iter_mut().find(has_unanswered_dials) else { return false };
        let was_silent = address.unanswered_dials >= limits::QUIC_SILENT_DIALS;
        address.unanswered_dials = 0;
        was_silent
    }

    /// Returns the restraint for a new dial of `remote`, or `None` if the address is not silent.
    pub(super) fn restraint(&self, remote: SocketAddr, now: Instant) -> Option<Restraint> {
        let Address { knock_header, unanswered_dials, .. } = self.0[self.position(remote)?];
        if unanswered_dials < limits::QUIC_SILENT_DIALS {
            return None;
        }
        Some(match knock_header {
            // Now and then a dial sends a real handshake, since a node with another key answers no knock.
            Some(knock_header) if !unanswered_dials.is_multiple_of(limits::QUIC_KNOCKING_DIALS) => {
                Restraint::Knocks { knock_header, dial_began_at: now, next_knock_at: now }
            }
            _ => Restraint::OneDatagram,
        })
    }

    fn position(&self, remote: SocketAddr) -> Option<usize> {
        self.0.iter().position(|address| address.remote == remote)
    }
}
