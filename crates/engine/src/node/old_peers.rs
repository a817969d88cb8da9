//! Refuses peers whose warren is too old. No other part of the node asks for a peer's release.
//!
//! A peer whose agent version names a release before [`Release::PREVIOUS`] gets no gossip, and only the streams
//! that [`is_open_to_old_peers`] lists. Its connections stay, since its owner may have no other way to upgrade
//! it. Other programs and the member page have other agent versions, and are never refused.
//!
//! A peer can state any version, so the refusal protects users from their own old nodes, and not from an attacker.

use std::time::{Duration, Instant};

use libp2p::{PeerId, StreamProtocol, swarm::ConnectionId};
use warren_base::{
    faults::{Kind, faults},
    flat::FlatMap,
    rate_limit::{Bucket, Rate},
};
use warren_model::{features, release::Release};
use warren_net::internal::{connections::table::AGENT, protocols::streams::Restriction};

use super::Node;
use crate::logs;

/// The rate of warnings about old peers that this node does not know, since anybody can make those up.
const STRANGER_WARNINGS: Rate = Rate { burst: 16, interval: Duration::from_secs(600) };

/// Maximum number of old peers that the fault names, since a hub may have hundreds.
const NAMED_PEERS: usize = 8;

/// The consequence and the remedy, with which each report ends.
const ADVICE: &str = "such a node weakens its private rooms, and is refused rooms, direct messages, files and \
    pairing; upgrade warren there, for which ssh and forwarded ports stay open";

/// The peers that were too old when they last identified themselves.
#[derive(Default)]
pub(super) struct OldPeers {
    /// Each review keeps only the connected peers and the known ones, whose limits thus bound the table.
    releases: FlatMap<PeerId, Release>,
    stranger_warnings: Option<Bucket>,
}

/// Returns the release in an agent version, if that is of a warren and too old.
fn old_release(agent: &str) -> Option<Release> {
    Release::of_version(agent.strip_prefix(AGENT)?).filter(|release| *release < Release::PREVIOUS)
}

/// Whether a stream protocol only finds peers and keeps connections to them, as those of libp2p do.
pub(super) fn is_for_connecting(protocol: &StreamProtocol) -> bool {
    let Some(path) = protocol.as_ref().strip_prefix("/warren/") else { return true };
    matches!(path.split('/').next(), Some("kad" | "punch" | "witness" | "throttled" | "same-key"))
}

/// Whether an old peer may still use a stream protocol.
fn is_open_to_old_peers(protocol: &StreamProtocol) -> bool {
    // The first three carry the login for an upgrade, and only its link keeps a leaf connected to its hub. Without
    // notices, a removed device would keep its access to the old node, or to this one.
    let open = ["/warren/tunnel/", "/warren/permissions/", "/warren/leaf/", "/warren/notice/"];
    is_for_connecting(protocol) || open.iter().any(|start| protocol.as_ref().starts_with(start))
}

impl Node {
    /// Restricts a connection if the agent version that the peer has sent over it is too old.
    pub(super) fn refuse_if_old(&mut self, peer: PeerId, id: ConnectionId, agent: &str, now: Instant) {
        let Some(release) = old_release(agent) else {
            self.old_peers.releases.remove(&peer);
            return;
        };
        let behaviour = self.swarm.behaviour_mut();
        let why = format!("the warren of {peer} is too old ({release}); upgrade it");
        behaviour.streams.restrict(id, Restriction { allows: is_open_to_old_peers, why });
        if let Some(mesh) = behaviour.mesh_mut() {
            mesh.shut_out(&peer, id, now);
        }
        if self.old_peers.releases.contains_key(&peer) {
            return;
        }
        self.old_peers.releases.insert(peer, release);
        if self.is_known_peer(&peer) {
            self.review_old_peers();
        } else if STRANGER_WARNINGS.admit(&mut self.old_peers.stranger_warnings, now) {
            logs::warn!("the warren of {peer} is too old ({release}): {ADVICE}");
        }
    }

    /// Keeps a fault active while a known peer is too old, even if that peer is offline.
    pub(super) fn review_old_peers(&mut self) {
        let mut releases = std::mem::take(&mut self.old_peers.releases);
        releases.retain(|peer, _| self.connections.table.has(peer) || self.is_known_peer(peer));
        let mut known = releases.iter().filter(|(peer, _)| self.is_known_peer(peer));
        let named = known.by_ref().take(NAMED_PEERS);
        let mut list = Vec::from_iter(named.map(|(peer, release)| format!("{peer} ({release})"))).join(", ");
        let unnamed = known.count();
        if unnamed > 0 {
            list += &format!(" and {unnamed} more");
        }
        let message = (!list.is_empty()).then(|| format!("the warren of {list} is too old: {ADVICE}"));
        faults!(self.api.faults, Kind::Unavailable).set(&"old peers", message);
        self.old_peers.releases = releases;
    }

    /// Whether a peer is a contact, a member of a private room, a bootstrap peer or a connected leaf.
    fn is_known_peer(&self, peer: &PeerId) -> bool {
        self.contacts.stored().list().get(peer).is_some()
            || (features::PRIVATE.is_built && self.rooms.get().is_some_and(|rooms| rooms.lists(peer)))
            || self.connections.bootstraps.has(peer)
            || self.swarm.behaviour().admission.leaves().contains(peer)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_a_warren_before_the_previous_release_is_old(
            program in prop::sample::select(
                &["warren", "warren", "warren-page", "warren-net", "rust-libp2p", "js-libp2p", "kubo"][..],
            ),
            major in 0..2u32,
            minor in prop_oneof![0..12u32, 0..120u32],
            rest in "[0-9]{1,2}(-rc\\.[0-9])?( [a-f0-9]{8})?",
        ) {
            let is_old = program == "warren" && major == 0 && minor < 7;
            let found = old_release(&format!("{program}/{major}.{minor}.{rest}"));
            prop_assert_eq!(found.map(|release| release.to_string()), is_old.then(|| format!("0.{minor}")));
        }
    }

    #[test]
    fn a_peer_without_a_readable_version_is_not_old() {
        for agent in ["", "warren", "warren/", "warren/next 0000002a", "warren-page/0000002a"] {
            assert_eq!(old_release(agent), None, "{agent}");
        }
    }
}
