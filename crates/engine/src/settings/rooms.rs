//! Parses the values of options such as `--room`, each of which is the name of a room or an invitation.

use libp2p::{Multiaddr, PeerId};
use warren_model::{Invitation, Room, Secret, features, limits};

use super::{addresses::dialable, at_most, error::ConfigError};

/// The rooms that an option names, and what their invitations contain.
#[derive(Default)]
pub struct NamedRooms {
    pub rooms: Vec<Room>,
    /// The addresses of members, from the invitations.
    pub invitation_addrs: Vec<Multiaddr>,
    /// The peers that have issued the invitations, if an invitation says that its issuer can be found in the
    /// mainline DHT.
    pub inviters: Vec<(Room, PeerId)>,
    /// The secrets from the invitations to private rooms.
    pub secrets: Vec<(Room, Secret)>,
    /// The rooms of the invitations that have only a name, as a private room's has if it was cut off.
    pub bare_invitations: Vec<Room>,
}

/// Parses room names and invitations, and drops duplicate rooms. Without `values`, it uses `default`.
/// A build without rooms only gets the addresses.
pub fn named_rooms(values: &[String], default: &[&str]) -> Result<NamedRooms, ConfigError> {
    let mut named = NamedRooms::default();
    if !features::ROOMS.is_built {
        let addrs = values.iter().flat_map(|value| Invitation::addresses_in(value).unwrap_or_default());
        named.invitation_addrs.extend(addrs.filter(|addr| dialable(addr).is_ok()));
        return Ok(named);
    }
    let names: Vec<&str> =
        if values.is_empty() { default.to_vec() } else { values.iter().map(String::as_str).collect() };
    for name in names {
        let room: Room = if Invitation::is_meant(name) {
            let mut invitation: Invitation = name.parse()?;
            if invitation.secret.is_none() && invitation.addrs.is_empty() {
                named.bare_invitations.push(invitation.room.clone());
            }
            // An address that is only a peer ID marks the inviter as findable in the mainline DHT.
            if let Some(inviter) = Invitation::take_mainline_inviter(&mut invitation.addrs) {
                named.inviters.push((invitation.room.clone(), inviter));
            }
            named.invitation_addrs.extend(invitation.addrs.into_iter().filter(|addr| dialable(addr).is_ok()));
            if let Some(secret) = invitation.secret {
                named.secrets.push((invitation.room.clone(), secret));
            }
            invitation.room
        } else {
            Room::read(name)?
        };
        if !named.rooms.contains(&room) {
            named.rooms.push(room);
        }
    }
    at_most("room", named.rooms.len(), limits::ROOMS)?;
    Ok(named)
}
