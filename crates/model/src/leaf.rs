//! The rules for names and subjects in a room that has leaves.
//!
//! A leaf publishes under its own name, and receives the *downward* subjects, under `all/` and `to/NAME/`.

use std::time::Duration;

use libp2p::PeerId;
use warren_base::{
    faults::{FaultList, Kind, faults},
    hash::sha256,
};

use crate::{Content, Message, Nick, Room, roster_name};

/// The first level of the subjects that go down to all leaves.
pub const ALL: &str = "all";

/// The first level of the subjects that go down to the leaf whose name is the second level.
pub const TO: &str = "to";

/// The last level of the subject of a loss report, which says that messages were lost between a leaf and its
/// hub. The payload is the number of lost messages, or 0 if unknown.
pub const GAP: &str = "$gap";

/// The name under which a leaf has its hub among its contacts, the peers that it knows by a name.
pub const HUB: &str = "hub";

/// The default name of a group of leaves. A hub's invitation puts its holders in a group, which is this one
/// if the invitation was given no name.
pub const GROUP: &str = "leaf";

/// The age at which an unretained message with QoS 0 is dropped on its way to a leaf. The MQTT servers in the
/// room's members use the same limit. It is long enough to replace a broken connection.
pub const COMMAND_LIFETIME: Duration = Duration::from_secs(15);

/// Total size of the retained messages that a hub guarantees to each leaf. A leaf refuses further ones.
pub const RETAINED_BYTES: usize = 64 * 1024;

/// Minimum size that a retained message counts for, which is the smallest frame of a private room.
const MIN_RETAINED_COST: usize = 512;

/// Returns how much of [`RETAINED_BYTES`] a message takes whose payload and properties have `bytes` bytes.
pub fn retained_cost(bytes: usize) -> usize {
    bytes.max(MIN_RETAINED_COST)
}

/// Returns the leading levels of a subject that determine which leaves it concerns: `all`, `to/NAME` or
/// `NAME`.
pub fn scope(subject: &str) -> &str {
    let mut ends = subject.match_indices('/').map(|(at, _)| at);
    let levels = if subject.starts_with("to/") { 2 } else { 1 };
    ends.nth(levels - 1).map_or(subject, |end| &subject[..end])
}

/// Returns the scope of the subjects that are addressed to one leaf.
pub fn scope_to(name: &str) -> String {
    format!("{TO}/{name}")
}

/// Whether a subject is addressed to leaves.
pub fn is_downward(subject: &str) -> bool {
    matches!(subject.split('/').next(), Some(ALL | TO))
}

/// Whether a word can be the first level of a leaf's subjects.
pub fn is_name(word: &str) -> bool {
    !is_downward(word) && !word.contains(|c: char| c.is_whitespace() || "/+#$@:\"\\".contains(c))
}

/// Describes the words for which [`is_name`] holds.
pub const NAME_RULE: &str = "one word other than all and to, without any of / + # $ @ : \" \\";

/// Checks that a name is valid for a leaf. The error is a message for the user.
pub fn check_name(name: &str) -> Result<(), String> {
    if !is_name(name) {
        return Err(format!("'{name}' is no name for a leaf; give --nick {NAME_RULE}"));
    }
    Ok(())
}

/// Whether a name can appear in a suggested command without quotes.
pub fn is_easy_to_type(name: &str) -> bool {
    !name.starts_with('-') && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

/// Hashes a name or a subject prefix, so that names which look alike get one key. The keys are stored, so the
/// hash must not change.
pub fn name_key(name: &str) -> u64 {
    sha256(roster_name::canonical(name)).first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// Whether a name looks like a prefix of the subjects that go down to leaves.
pub fn looks_reserved(name: &str) -> bool {
    [ALL, TO].iter().any(|prefix| roster_name::are_alike(prefix, name))
}

/// Whether the link to a leaf, or to this node's hub, is up.
#[derive(Clone)]
pub struct LinkState {
    /// The name of the link's other end.
    pub name: Nick,
    pub is_up: bool,
}

/// The room in which this node is a leaf.
#[derive(Clone, PartialEq)]
pub struct LeafRoom {
    pub room: Room,
    pub hub: PeerId,
    /// This node's name as a leaf, which is the first level of the subjects that it publishes.
    pub name: Nick,
    /// Whether the hub currently accepts messages.
    pub is_linked: bool,
    /// Set if the hub has renamed this leaf since the node started.
    pub renamed: Option<Renamed>,
}

/// The fault list of a renamed leaf. Scripts that still use a former name lose each reading, and nobody may
/// read their errors, so such a refusal is also a fault.
#[derive(Clone)]
pub struct Renamed(pub FaultList);

impl PartialEq for Renamed {
    /// A node has only one fault list.
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl LeafRoom {
    /// Checks that the leaf may publish a message. The payloads of a series (the numbered messages that this
    /// node's MQTT server sends) were already checked by that server.
    pub fn check(&self, content: &Content) -> Result<(), String> {
        match content.data() {
            _ if content.is_of_series() => Ok(()),
            Some(data) if data.is_large() => {
                Err("this node is a leaf, and sends no large value; split it, or use 'warren send-file'"
                    .into())
            }
            data => self.check_subject(data.map_or("", |data| data.subject.as_str())),
        }
    }

    /// Checks that the leaf may publish under a subject. See [`Renamed`] for the fault that this may report.
    pub fn check_subject(&self, subject: &str) -> Result<(), String> {
        let LeafRoom { room, name, .. } = self;
        if subject.rsplit('/').next() == Some(GAP) {
            return Err(format!("'{subject}' stands for lost lines; choose another subject"));
        }
        if scope(subject) == name.as_str() && !is_downward(subject) {
            return Ok(());
        }
        let why = format!("this node is a leaf, and writes only under its name, as '{room}/{name}/temp'");
        // A chat message has no subject.
        if let Some(Renamed(faults)) = &self.renamed
            && !subject.is_empty()
        {
            let message = format!(
                "messages were refused since the hub renamed this leaf, so change its scripts: {why}"
            );
            faults!(faults, Kind::Configuration).report_intermittent(&"leaf subjects", message);
        }
        Err(why)
    }
}

impl Message {
    /// Returns the name of the leaf that published this message, if a leaf did. The message must not be a
    /// batch of several.
    pub fn device(&self) -> Option<&str> {
        // Only a message that has crossed between a hub and a leaf has `taken_ms`.
        let subject = self.taken_ms.as_ref().and(self.content.data())?.subject.as_str();
        (!is_downward(subject)).then(|| scope(subject))
    }

    /// If this message is a loss report, returns the number of messages lost between a leaf and its hub.
    pub fn lost_messages(&self) -> Option<u32> {
        let data = self.taken_ms.as_ref().and(self.content.data())?;
        data.subject.as_str().strip_suffix(GAP)?.strip_suffix('/')?;
        str::from_utf8(&data.bytes).ok()?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_is_made_of_whole_levels() {
        let subjects = ["all", "all/a/b", "to/ada", "to/ada/a", "to", "tom/a", "/a"];
        assert_eq!(subjects.map(scope), ["all", "all", "to/ada", "to/ada", "to", "tom", ""]);

        assert!(["all", "to", "a/b", "$SYS", "a b"].into_iter().all(|name| check_name(name).is_err()));
    }
}
