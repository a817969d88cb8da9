//! Decides which messages from the other end of a link this node publishes, so that a restore neither repeats
//! nor undoes anything.
//!
//! A hub sends each setting with a [`Voucher`]. When the hub has a new epoch, it may have forgotten settings.
//! A leaf then refuses older versions, and returns its settings. The hub publishes those that are later than
//! its own, if it has vouched for them itself. A restored leaf gets its own retained messages back.

use prost::Message as _;
use warren_base::{hash::sha256, logs};
use warren_model::{
    Room, Subject,
    cursor::author_of,
    dating, leaf,
    provenance::{Source, Voucher},
};

use super::{Bridge, BridgedMessage, FarEnd, outbound::decode};
use crate::service::{repeats, sending::Arrival};

/// Separates the tags of vouchers from all else that is derived from a hub's key.
const VOUCHER_DOMAIN: &[u8] = b"warren leaf setting";

/// Bytes of a voucher's tag. A forger can only guess, with one message for each try.
const TAG_BYTES: usize = 16;

impl Bridge<'_> {
    /// Whether this node knows enough to [`Self::sift`] the messages of a far end.
    pub fn can_sift(&self, far: &FarEnd) -> bool {
        !far.is_hub() || self.outbound.has_indexed_values(&far.room)
    }

    /// Removes the messages of a far end that are repeated, outdated or forged. `accepted` has the messages of
    /// other far ends in the same round.
    pub fn sift(&mut self, far: &FarEnd, messages: &mut Vec<Arrival>, accepted: &[Arrival]) {
        let hub = self.link_progress(far).map_or(0, |progress| progress.hub);
        messages.retain_mut(|(message, _)| {
            let is_new = match &mut message.voucher {
                None => message.source.is_none_or(|source| !self.has_message(&far.room, source)),
                Some(_) if !leaf::is_downward(&message.subject) => self.lacks_own_value(&far.room, message),
                Some(voucher) if far.is_hub() => {
                    voucher.hub = hub;
                    let own = self.outbound.voucher(&far.room, subject_hash(&message.subject));
                    own.is_none_or(|own| replaces(voucher, own))
                }
                Some(_) => {
                    let is_complete = message.large.is_empty() || message.has_payload;
                    is_complete && self.is_forgotten_setting(&far.room, message, accepted)
                }
            };
            if !is_new {
                logs::debug!("a message for '{}' is dropped, since it is not new", message.subject);
            }
            is_new
        });
        if far.is_hub() {
            self.withhold_doubtful_commands(far, messages);
        }
    }

    /// Whether this leaf's restore has undone a retained message of its own, which the hub has returned.
    fn lacks_own_value(&self, room: &Room, message: &BridgedMessage) -> bool {
        let log = &self.shared.log;
        let Some(own) = log.history().retained_value(room, subject_hash(&message.subject)) else {
            return !message.bytes.is_empty();
        };
        let restored = log.leaf_links(room).and_then(|links| links.restored);
        let own_message = decode(room, own, self.shared).and_then(|batch| batch.message);
        let own_data = own_message.as_ref().and_then(|own| own.content.data());
        restored.is_some_and(|restored| own.offsets().start < restored.length)
            && own_data.is_none_or(|data| data.bytes != message.bytes)
    }

    /// Drops the commands of which neither end knows whether this leaf is owed them: they precede both the hub's
    /// restore and the leaf's own history. A leaf that has had no gap for the restore gets one instead.
    fn withhold_doubtful_commands(&mut self, far: &FarEnd, messages: &mut Vec<Arrival>) {
        let mut has_gap = self.link_progress(far).is_some_and(|progress| progress.stored_gaps > 0);
        let Some(state) = self.shared.log.logged(&far.room) else { return };
        let mut history_age_ms = dating::age(state.order.listening.start, self.steady());
        // The steady clock has stood still while the leaf was off.
        if let Some((_, joined_ms)) = state.order.ledger.joined
            && self.shared.log.has_disk()
        {
            history_age_ms = history_age_ms.max(self.time_ms().saturating_sub(joined_ms));
        }
        messages.retain_mut(|(message, _)| {
            has_gap |= message.lost.is_some();
            if !message.may_be_forgotten || message.age_ms <= history_age_ms {
                return true;
            }
            *message = far.gap(0, message.end);
            !std::mem::replace(&mut has_gap, true)
        });
    }

    /// Completes the voucher of a setting that this hub is about to send.
    pub fn vouch(&self, room: &Room, message: &mut BridgedMessage) -> Option<()> {
        message.voucher.as_mut()?.epoch = self.ledger(room)?.epoch();
        let tag = self.tag_of(room, message)?;
        message.voucher.as_mut()?.tag = tag;
        Some(())
    }

    /// Whether the log has a message that has come over a link.
    fn has_message(&self, room: &Room, source: Source) -> bool {
        let source = source.bound_to(author_of(&self.shared.membership.local()));
        self.ledger(room).is_some_and(|ledger| ledger.leaf_links.sources.first_epoch(source).is_some())
    }

    /// Returns the number of the log's latest message before a new one of the same run.
    pub fn number_before(&self, room: &Room, source: Source) -> Option<u32> {
        let source = source.bound_to(author_of(&self.shared.membership.local()));
        self.ledger(room)?.leaf_links.sources.number_before(source)
    }

    /// Moves the commands that 0.7 has recorded into the record of sources.
    pub(super) fn import_commands(&mut self, far: &FarEnd) -> Option<()> {
        let local = author_of(&self.shared.membership.local());
        for command in self.link_progress(far)?.commands_of_0_7.take()?.latest {
            let source = Source { skipped: command.number, ..command.bound_to(local) };
            repeats::insert(&far.room, &[source], 0, self.shared);
        }
        Some(())
    }

    /// Whether a leaf has returned a setting that this hub had in an earlier epoch, and now lacks.
    pub fn is_forgotten_setting(&self, room: &Room, message: &BridgedMessage, accepted: &[Arrival]) -> bool {
        let Some(voucher) = &message.voucher else { return false };
        let is_as_late = |(other, _): &Arrival| {
            other.subject == message.subject
                && other.voucher.as_ref().is_some_and(|other| other.version >= voucher.version)
        };
        // Comparing hashes takes a time that reveals nothing of the right tag.
        self.ledger(room).is_some_and(|ledger| ledger.epoch() != voucher.epoch)
            && voucher.version > self.shared.log.history().version(room, subject_hash(&message.subject)).0
            && !accepted.iter().any(is_as_late)
            && self.tag_of(room, message).map(sha256) == Some(sha256(&voucher.tag))
    }

    /// Computes the tag for a message and the other fields of its voucher.
    fn tag_of(&self, room: &Room, message: &BridgedMessage) -> Option<Vec<u8>> {
        let Voucher { version, epoch, .. } = *message.voucher.as_ref()?;
        let setting = BridgedMessage {
            subject: message.subject.clone(),
            bytes: message.bytes.clone(),
            is_retained: message.is_retained,
            qos: message.qos,
            properties: message.properties.clone(),
            large: message.large.clone(),
            voucher: Some(Voucher { version, epoch, ..Voucher::default() }),
            ..BridgedMessage::default()
        };
        let fleet = self.shared.membership.privacy().meeting_point(room);
        let input = [VOUCHER_DOMAIN, &sha256(setting.encode_to_vec()), fleet.as_str().as_bytes()].concat();
        Some(self.sending.key().derive_secret(&input)?[..TAG_BYTES].to_vec())
    }
}

/// Whether a leaf replaces its setting by one that its hub sends. Within one epoch, the hub knows best.
fn replaces(new: &Voucher, own: &Voucher) -> bool {
    new.hub != own.hub || new.epoch == own.epoch || new.version > own.version
}

fn subject_hash(subject: &str) -> u64 {
    subject.parse().map_or(0, |subject: Subject| subject.hash())
}

#[cfg(all(feature = "history", feature = "pairing"))]
#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Instant};

    use libp2p::identity::Keypair;
    use warren_model::testing::{nick, room};
    use warren_net::internal::protocols::{Streams, streams::Behaviour};

    use super::*;
    use crate::{Rooms, Settings, event_bus::EventBus, service::shared::Shared};

    fn hub() -> Rooms {
        let streams = Streams::new(Behaviour::default().control(), Arc::default());
        let key = Keypair::generate_ed25519();
        let settings = Settings::in_memory(1 << 20);
        let mut rooms =
            Rooms::from_settings(&settings, &key, nick("hub"), &streams, EventBus::default(), Instant::now());
        let Shared { log, membership, clocks, .. } = &mut rooms.shared;
        for name in ["farm", "plant"] {
            log.on_joined(&room(name), true, membership.privacy(), clocks);
        }
        rooms
    }

    fn setting_from(hub: &mut Rooms, name: &str) -> BridgedMessage {
        let mut setting = BridgedMessage {
            subject: "all/mode".into(),
            bytes: b"closed".into(),
            is_retained: true,
            voucher: Some(Voucher { version: 10, ..Voucher::default() }),
            ..BridgedMessage::default()
        };
        hub.bridge().expect("built").vouch(&room(name), &mut setting).expect("a voucher");
        setting
    }

    fn accepts(hub: &mut Rooms, message: &BridgedMessage, accepted: &[Arrival]) -> bool {
        let mut messages = vec![(message.clone(), 0)];
        hub.bridge().expect("built").sift(&FarEnd::leaf(room("farm"), 8, "liar"), &mut messages, accepted);
        !messages.is_empty()
    }

    #[test]
    fn a_restored_hub_accepts_from_a_leaf_only_the_settings_that_it_has_vouched_for() {
        let hub = &mut hub();
        let honest = setting_from(hub, "farm");
        assert!(!accepts(hub, &honest, &[]), "the hub has forgotten nothing");
        hub.shared.log.ledger_mut(&room("farm")).expect("joined").leaf_links.restore_run = 1;
        assert!(accepts(hub, &honest, &[]));
        assert!(!accepts(hub, &honest, &[(honest.clone(), 0)]), "another leaf was first");

        let lies: [fn(&mut BridgedMessage, &mut Voucher); 11] = [
            |message, _| message.subject = "all/door".into(),
            |message, _| message.bytes = b"open".into(),
            |message, _| message.bytes.clear(),
            |message, _| message.is_retained = false,
            |message, _| message.qos = Some(0),
            |message, _| message.properties = vec![1, 1],
            |message, _| message.large = vec![1],
            |_, voucher| voucher.version += 2,
            |_, voucher| voucher.epoch ^= 1,
            |_, voucher| voucher.tag[0] ^= 1,
            |_, voucher| voucher.tag.clear(),
        ];
        for (number, lie) in lies.into_iter().enumerate() {
            let mut message = honest.clone();
            let mut voucher = message.voucher.take().expect("a voucher");
            lie(&mut message, &mut voucher);
            message.voucher = Some(voucher);
            assert!(!accepts(hub, &message, &[]), "lie {number}");
        }
        for foreign in [setting_from(hub, "plant"), setting_from(&mut self::hub(), "farm")] {
            assert!(!accepts(hub, &foreign, &[]));
        }
    }
}
