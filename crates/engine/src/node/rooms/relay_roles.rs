//! Decides what a node relays for a peer, if it relays only for its members and contacts.

use libp2p::{PeerId, Swarm};
use warren_net::internal::relay::server::Role;
use warren_rooms::Rooms;

use crate::node::{behaviour::Behaviour, relaying::RELAYS_FOR_MEMBERS};

/// Starts or stops relaying for a connected peer, according to its current relation to this node.
pub(super) fn update_member(peer: PeerId, rooms: &Rooms, behaviour: &mut Behaviour) {
    if !RELAYS_FOR_MEMBERS {
        return;
    }
    let role = if rooms.membership().is_shut_out(&peer) {
        Role::Stranger
    } else if behaviour.is_family_relay() {
        role_in_family(&peer, rooms)
    } else if rooms.membership().privacy().lists(&peer) {
        // Only the circuits of invited peers depend on the rooms.
        Role::Member(Vec::new())
    } else {
        Role::Stranger
    };
    behaviour.set_relay_role(peer, role);
}

/// Returns the role of a peer at a family's relay.
fn role_in_family(peer: &PeerId, rooms: &Rooms) -> Role {
    let membership = rooms.membership();
    let mut member_of = Vec::new();
    let mut invited_to = Vec::new();
    for access in membership.privacy().open_rooms() {
        if access.is_listed_or_ephemeral(peer) || access.grants(peer) {
            member_of.push(*access.id());
        } else if access.is_lasting_member(peer) {
            // The peer is a newcomer, which waits for an owner to list it.
            invited_to.push(*access.id());
        }
    }
    if !member_of.is_empty() || membership.names().contact_name(peer).is_some() {
        Role::Member(member_of)
    } else if !invited_to.is_empty() {
        Role::Invited(invited_to)
    } else {
        Role::Stranger
    }
}

/// Handles a peer's announcement in a room. With its first one, a newcomer proves its invitation.
pub(super) fn on_announcement(peer: PeerId, rooms: &Rooms, behaviour: &mut Behaviour) {
    if behaviour.is_family_relay() {
        update_member(peer, rooms, behaviour);
    }
}

/// Calls [`update_member`] for all connected peers, after the private rooms or their members may have
/// changed.
pub(super) fn update_members(rooms: &Rooms, swarm: &mut Swarm<Behaviour>) {
    if RELAYS_FOR_MEMBERS {
        let peers: Vec<PeerId> = swarm.connected_peers().copied().collect();
        for peer in peers {
            update_member(peer, rooms, swarm.behaviour_mut());
        }
    }
}
