//! Resolves a name to devices in the rosters of private rooms, for the directory.
//!
//! A roster lists a room's members under names of the form `person/device`, which the room's owners give. A
//! word can mean a person, a device, a nickname, or the end of a peer ID. The functions here do no I/O.
//!
//! A present device is one that has not been removed, whether or not it is online.

use libp2p::PeerId;
use warren_model::{
    Nick, PeerName, PeerNameError,
    roster_name::{RosterName, are_alike},
};
use warren_private::{Device, Roster};

use super::Seen;

/// Returns the devices that a word means in all rosters together: one device, or those of a person. The
/// result is empty if no roster has that name.
///
/// An owner can give any name in its own room. So a name is refused if it means another peer in another
/// private room, or if the user has addressed another peer by that name.
pub(super) fn resolve_in_all_rosters(
    rosters: &[Roster],
    seen: &Seen,
    word: &Nick,
) -> Result<Vec<PeerId>, PeerNameError> {
    let mut found = Vec::new();
    // The other peers that the word could mean. A rival that is not among `found` makes the word ambiguous.
    let mut rivals = addressed(rosters, seen, word);
    let mut was_removed = false;
    for roster in rosters {
        let Matches { by_given_name, by_nick_or_id, is_person } = Matches::new(roster, word, false);
        let is_ambiguous = by_given_name.len() > 1 && !is_person;
        let differs_between_rooms =
            !by_given_name.is_empty() && !found.is_empty() && by_given_name.len() != found.len();
        if is_ambiguous || differs_between_rooms {
            return Err(several(word, &[found, by_given_name].concat()));
        }
        rivals.extend_from_slice(&by_nick_or_id);
        if found.is_empty() {
            found.extend_from_slice(&by_given_name);
        } else {
            rivals.extend_from_slice(&by_given_name);
        }
        was_removed |= is_removed_person(roster, word);
    }
    // A person whose device was removed must not get the name back by choosing it as a nickname.
    if found.is_empty() && was_removed && rivals.is_empty() {
        return Err(PeerNameError::Unknown(word.clone()));
    }
    if !found.is_empty() && rivals.iter().any(|peer| !found.contains(peer)) {
        return Err(several(word, &[found, rivals].concat()));
    }
    Ok(found)
}

/// Returns the peers that the user has addressed by a word, unless a roster has since named or removed them.
pub(super) fn addressed(rosters: &[Roster], seen: &Seen, word: &Nick) -> Vec<PeerId> {
    let mut peers = Vec::new();
    for known in &seen.all {
        let is_named_or_removed =
            |device: &Device| device.peer == known.peer && (device.is_removed || device.name.is_some());
        if known.is_addressed
            && matches_nick_or_id(word, &known.peer, known.nick.as_ref())
            && !rosters.iter().any(|roster| roster.devices.iter().any(is_named_or_removed))
        {
            peers.push(known.peer);
        }
    }
    peers
}

/// Returns all present devices of a roster that a word can mean. Here even a device with a roster name
/// matches by its last nickname.
pub(super) fn candidates(roster: &Roster, word: &Nick) -> Vec<PeerId> {
    let Matches { by_given_name, by_nick_or_id, .. } = Matches::new(roster, word, false);
    let others = roster.devices.iter().filter(|device| !device.is_removed && !device.is_local);
    let by_nick = others.filter(|device| matches_nick_or_id(word, &device.peer, device.nick.as_ref()));
    by_given_name.into_iter().chain(by_nick_or_id).chain(by_nick.map(|device| device.peer)).collect()
}

/// Whether a word is the person of a removed device, either alone or as `person/device`.
pub(super) fn is_removed_person(roster: &Roster, word: &Nick) -> bool {
    Matches::new(roster, word, true).is_person
}

/// Whether an owner has given a word as a name to a removed device, or to an invited guest that has yet to
/// join.
pub(super) fn is_reserved(roster: &Roster, word: &Nick) -> bool {
    let mut guests = roster.invitations.iter().filter_map(|invitation| invitation.name.as_ref());
    let is_called = |name: &RosterName| {
        name.looks_like(word.as_str())
            || name.whole().as_str().split('/').any(|part| are_alike(part, word.as_str()))
    };
    !Matches::new(roster, word, true).by_given_name.is_empty() || guests.any(is_called)
}

/// Returns the present devices of one roster that a word means, or the removed ones if `is_removed`. Fails if
/// the word means several devices that are not those of one person.
pub(super) fn resolve_in_roster(
    roster: &Roster,
    word: &Nick,
    is_removed: bool,
) -> Result<Vec<PeerId>, PeerNameError> {
    let Matches { by_given_name, by_nick_or_id, is_person } = Matches::new(roster, word, is_removed);
    let is_one_person = is_person && by_nick_or_id.is_empty();
    let all = [by_given_name, by_nick_or_id].concat();
    if all.len() > 1 && !is_one_person { Err(several(word, &all)) } else { Ok(all) }
}

/// Returns the error for a word that means all of `peers`.
pub(super) fn several(word: &Nick, peers: &[PeerId]) -> PeerNameError {
    let found = PeerName::Word(word.clone()).resolve(&mut peers.iter().map(|peer| (peer, Some(word))));
    found.err().unwrap_or_else(|| PeerNameError::Unknown(word.clone()))
}

/// The devices of one roster that match a word.
struct Matches {
    /// The devices that match by a name that an owner has given.
    by_given_name: Vec<PeerId>,
    /// The devices that match by the end of their peer ID, or by their nickname if they have no roster name.
    /// A second device with the same `person/device` is here too, so that the name is ambiguous.
    by_nick_or_id: Vec<PeerId>,
    /// Whether the word is a person, with or without a device. That outranks what members choose themselves:
    /// their nicknames, and the device names that were derived from nicknames.
    is_person: bool,
}

impl Matches {
    /// Matches a word against the present devices, or against the removed ones if `is_removed`.
    fn new(roster: &Roster, word: &Nick, is_removed: bool) -> Self {
        let text = word.as_str();
        let devices = || roster.devices.iter().filter(|device| device.is_removed == is_removed);
        // Split at the slash before comparing. `are_alike` ignores slashes, and would take `ada/m` for
        // `adam`.
        let (person, device_name) =
            text.split_once('/').map_or((text, None), |(person, device_name)| (person, Some(device_name)));
        let is_called = |device: &Device, device_name: &str| {
            device.name.as_ref().and_then(|name| name.device()).is_some_and(|own| are_alike(own, device_name))
        };
        let is_of_person = |device: &Device| {
            device.name.as_ref().is_some_and(|name| name.is_of(person))
                && device_name.is_none_or(|device_name| is_called(device, device_name))
        };
        let mut matches = Matches {
            by_given_name: Vec::new(),
            by_nick_or_id: Vec::new(),
            is_person: devices().any(is_of_person),
        };
        for device in devices() {
            let may_use_nick = !matches.is_person && device.name.is_none() && !device.is_local;
            let nick = if may_use_nick { device.nick.as_ref() } else { None };
            // A word that is no person may be the name of a device alone, as `phone` is for `ada/phone`.
            let may_be_device_name = !matches.is_person && device_name.is_none();
            if is_of_person(device) || may_be_device_name && is_called(device, text) {
                // Owners that were out of contact may have given one name to two devices.
                let is_duplicate_name = device_name.is_some() && !matches.by_given_name.is_empty();
                if is_duplicate_name {
                    matches.by_nick_or_id.push(device.peer);
                } else {
                    matches.by_given_name.push(device.peer);
                }
            } else if matches_nick_or_id(word, &device.peer, nick) {
                matches.by_nick_or_id.push(device.peer);
            }
        }
        matches
    }
}

/// Whether a word matches a peer's nickname or the end of its ID.
pub(super) fn matches_nick_or_id(word: &Nick, peer: &PeerId, nick: Option<&Nick>) -> bool {
    PeerName::Word(word.clone()).resolve(&mut std::iter::once((peer, nick))).is_ok()
}

#[cfg(test)]
mod tests {
    use warren_model::Role;

    use super::*;

    /// A word with a slash is a name, and another one a nickname. A `-` before it marks a removed device.
    fn roster(words: &str) -> Roster {
        let device = |word: &str| Device {
            version: None,
            is_ephemeral: false,
            backlog: None,
            peer: PeerId::random(),
            name: word.trim_start_matches('-').parse().ok().filter(|_| word.contains('/')),
            nick: word.parse().ok(),
            role: Role::Member,
            is_removed: word.starts_with('-'),
            is_local: false,
            is_online: false,
            last_seen: None,
        };
        let (room, devices) = ("den".parse().expect("a room"), words.split(' ').map(device).collect());
        Roster {
            room,
            devices,
            invitations: Vec::new(),
            has_recovery_code: false,
            has_waiting_code: false,
            recovery_key: None,
            trouble: None,
        }
    }

    /// The places in the first roster. `None`: the word is refused.
    fn meant(rosters: &[Roster], seen: &Seen, word: &str) -> Option<Vec<usize>> {
        let found = resolve_in_all_rosters(rosters, seen, &word.parse().expect("a word")).ok()?;
        Some(
            found
                .iter()
                .map(|peer| rosters[0].devices.iter().position(|device| device.peer == *peer).expect("there"))
                .collect(),
        )
    }

    #[test]
    fn a_person_outranks_what_members_call_themselves() {
        let rosters =
            [roster("ada/phone ada/pi bob/phone bob/ada ada -ada/laptop ada/m adam/pc pc cy/tv cy/tv")];
        for (word, places) in
            [("Ada", &[0, 1, 6][..]), ("bob/phone", &[2]), ("pi", &[1]), ("adam", &[7]), ("eve", &[])]
        {
            assert_eq!(meant(&rosters, &Seen::default(), word).as_deref(), Some(places), "{word}");
        }
        for word in ["phone", "pc", "ada/laptop", "cy/tv"] {
            assert_eq!(meant(&rosters, &Seen::default(), word), None, "{word}");
        }
    }

    #[test]
    fn the_owner_of_another_room_takes_no_name() {
        let (family, mut seen) = (roster("ada/phone bob"), Seen::default());
        assert_eq!(meant(&[family.clone(), family.clone()], &seen, "ada"), Some(vec![0]));
        seen.mark_addressed(PeerId::random(), "pi".parse().ok());
        let mut club = roster("ada/pc bob/pc eve/pi");
        for _ in 0..2 {
            for word in ["ada", "bob", "pi"] {
                assert_eq!(meant(&[family.clone(), club.clone()], &seen, word), None, "{word}");
                assert_eq!(meant(&[club.clone(), family.clone()], &seen, word), None, "{word}");
            }
            // Nor by listing the true ones beside its own.
            club.devices.extend(family.devices.clone());
        }
    }
}
