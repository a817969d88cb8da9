//! Gets the large payloads of forgotten settings back from the leaves of a restored hub. It does no I/O.
//!
//! A leaf returns such a setting without its payload, as an [`Offer`]. The hub asks for the payload only if it has
//! vouched for the setting and lacks it. It asks one leaf at a time, so that a fleet uploads each payload once.

use std::{collections::VecDeque, time::Instant};

use libp2p::PeerId;
use warren_base::flat::FlatMap;
use warren_model::large::Large;
use warren_rooms::{Bridge, BridgedMessage};

use super::{limits, link::Link, wire::Frame};
use crate::limits::PAYLOAD_PIECE_BYTES;

#[derive(Default)]
pub(super) struct Returns {
    /// The size in bytes of the largest payload that this hub accepts.
    pub(super) max_payload_bytes: usize,
    /// The offers in the order of their turns, at most one for each leaf and setting.
    offers: VecDeque<Offer>,
}

/// A setting that a leaf has returned without its large payload.
struct Offer {
    leaf: PeerId,
    /// The number of the link. A leaf repeats its offers on the next one.
    link_number: u32,
    setting: BridgedMessage,
    /// The number of the payload's pieces.
    pieces: u32,
    /// Set once the hub has asked for the payload: when the leaf's turn ends.
    deadline: Option<Instant>,
    has_arrived: bool,
}

impl Returns {
    /// Notes the offers and the payloads in a leaf's frame.
    pub(super) fn on_frame(&mut self, leaf: PeerId, link: &mut Link, frame: &Frame, bridge: &Bridge<'_>) {
        for setting in &frame.messages {
            let Some(Large { size, .. }) = Large::decode(&setting.large) else { continue };
            let is_wanted = size <= self.max_payload_bytes
                && bridge.is_forgotten_setting(&link.far_end.room, setting, &[]);
            let is_same = |offer: &Offer| offer.leaf == leaf && offer.setting.subject == setting.subject;
            if setting.has_payload && is_wanted {
                // The turn lasts until the setting is published.
                if let Some(offer) = self.offers.front_mut() {
                    offer.has_arrived |= is_same(offer);
                }
                continue;
            }
            self.offers.retain(|offer| !is_same(offer));
            if is_wanted {
                link.hold_offer();
                self.offers.push_back(Offer {
                    leaf,
                    link_number: link.number,
                    setting: setting.clone(),
                    pieces: size.div_ceil(PAYLOAD_PIECE_BYTES) as u32,
                    deadline: None,
                    has_arrived: false,
                });
            }
        }
    }

    /// Ends the turns that are over, and begins the next. Returns the leaf whose link has a request to send.
    pub(super) fn poll(
        &mut self,
        links: &mut FlatMap<PeerId, Box<Link>>,
        bridge: &Bridge<'_>,
        now: Instant,
    ) -> Option<PeerId> {
        while let Some(offer) = self.offers.front_mut() {
            if let Some(link) = links.get_mut(&offer.leaf).filter(|link| link.number == offer.link_number) {
                let is_wanted = || bridge.is_forgotten_setting(&link.far_end.room, &offer.setting, &[]);
                match offer.deadline {
                    // Closing the link ends the upload.
                    Some(deadline) if deadline <= now => _ = links.remove(&offer.leaf),
                    Some(_) if !offer.has_arrived || is_wanted() => return None,
                    None if is_wanted() => {
                        offer.deadline = Some(now + limits::IO_TIMEOUT * (offer.pieces + 1));
                        link.ask_for_payload(offer.setting.clone());
                        return Some(offer.leaf);
                    }
                    _ => {}
                }
            }
            self.offers.pop_front();
        }
        None
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.offers.front()?.deadline
    }
}
