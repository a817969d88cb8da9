//! Keeps a command that changes a device from acting on a look-alike.
//!
//! The directory treats names that look alike as one name, so that nobody can imitate another. But `cellar`
//! and `ce11ar` can still be two devices, and a typing error can turn one name into the other.

use libp2p::PeerId;
use warren_model::{
    Nick, PeerName, label,
    roster_name::{canonical, composed},
};

use super::{Directory, PeerSet, people};
use crate::api::Refusal;

/// How well a word spells a name. The variants are ordered from the worst to the best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    LookAlike,
    OtherCase,
    /// Equal, apart from how accents are encoded.
    Exact,
}

/// A name that looks like the word in a command.
struct Spelling {
    peer: PeerId,
    /// Whether the name is a nickname. A peer can change that at will, so its other names take precedence.
    is_nick: bool,
    fit: Fit,
}

impl Directory<'_> {
    /// Fails unless `name` spells a name of each of the `peers` to which it has been resolved. Upper and lower
    /// case may differ, unless another device has exactly that spelling.
    pub(crate) fn check_spelling(&self, name: &PeerName, peers: &[PeerId]) -> Result<(), Refusal> {
        let PeerName::Word(word) = name else { return Ok(()) };
        let spellings = self.spellings_like(word);
        let fit_of = |peer: &PeerId| {
            if people::matches_nick_or_id(word, peer, None) {
                return Fit::Exact;
            }
            let own = spellings.iter().filter(|spelling| spelling.peer == *peer);
            own.max_by_key(|spelling| (!spelling.is_nick, spelling.fit))
                .map_or(Fit::LookAlike, |best| best.fit)
        };
        let local = self.rooms.membership().local();
        let mut exact =
            spellings.iter().map(|spelling| spelling.peer).filter(|peer| fit_of(peer) == Fit::Exact);
        let is_any_exact = peers.iter().any(|peer| fit_of(peer) == Fit::Exact);
        let rival = if is_any_exact { None } else { exact.find(|peer| *peer != local) };
        let Some(peer) = peers.iter().find(|peer| rival.is_some() || fit_of(peer) == Fit::LookAlike) else {
            return Ok(());
        };
        let shown = label::device(peer, self.name_of(peer).as_ref().map_or("", Nick::as_str), "");
        let advice = match rival {
            Some(rival) => {
                format!("is the name of another device, {rival}; give the peer ID of the one that you mean")
            }
            None => format!(
                "nothing was changed; if you mean that device, give its exact name or its peer ID, {peer}"
            ),
        };
        Err(Refusal::Contact(format!("'{word}' only looks like {shown}, and {advice}")))
    }

    /// Lists all known names that look like a word, also those of removed and waiting devices.
    fn spellings_like(&self, word: &Nick) -> Vec<Spelling> {
        let wanted_look = canonical(word.as_str());
        let wanted = composed(word.as_str());
        let mut spellings = Vec::new();
        let mut add = |peer: &PeerId, name: &str, is_nick: bool| {
            if canonical(name) == wanted_look {
                spellings.push(Spelling { peer: *peer, is_nick, fit: fit(&wanted, &composed(name)) });
            }
        };
        let membership = self.rooms.membership();
        if let Some(peer) = membership.names().contact_called(word)
            && let Some(name) = membership.names().contact_name(&peer)
        {
            add(&peer, name.as_str(), false);
        }
        for leaf in self.leaves.all(self.rooms) {
            add(leaf.peer, leaf.name.as_str(), false);
            add(leaf.peer, &format!("{}/{}", leaf.group, leaf.name), false);
        }
        let mut rosters = membership.private().all_rosters();
        // A recovery uses the last roster of a room that has shut this node out.
        let closed = membership.room_names().iter().filter(|room| membership.private().get(room).is_none());
        rosters.extend(closed.filter_map(|room| self.rooms.roster(room).ok()));
        for device in rosters.iter().flat_map(|roster| &roster.devices) {
            if let Some(name) = &device.name {
                let whole = name.whole().as_str();
                for part in whole.split('/').chain([whole]) {
                    add(&device.peer, part, false);
                }
            }
            if let Some(nick) = &device.nick {
                add(&device.peer, nick.as_str(), true);
            }
        }
        let seen = PeerSet::Seen { includes_unaddressed: true };
        for set in [PeerSet::Members(None), seen, PeerSet::Authors, PeerSet::Muted] {
            self.visit(set, &mut |peer, nick| {
                if let Some(nick) = nick {
                    add(peer, nick.as_str(), true);
                }
            });
        }
        spellings
    }
}

fn fit(word: &str, name: &str) -> Fit {
    if word == name {
        Fit::Exact
    } else if word.chars().flat_map(char::to_lowercase).eq(name.chars().flat_map(char::to_lowercase)) {
        Fit::OtherCase
    } else {
        Fit::LookAlike
    }
}
