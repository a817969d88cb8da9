//! Checks the record of a scenario against the promises of the manual, above all docs/design/delivery.md.

mod arrival;
mod delivery;
mod keeping;
mod mqtt;
mod output;
mod privacy;
mod retained;
mod rules;

use std::{collections::BTreeMap, fmt, time::Duration};

use warren_sim::Event;

use crate::{
    plan::{FaultKind, OWNER, Role},
    record::{DeviceRecord, MessageId, Outcome, Record},
};

/// The time within which two members connect after a fault, and one fetches what the other has.
const FETCH_TIME: Duration = Duration::from_secs(45);

#[derive(Debug)]
pub(crate) struct Violation {
    pub(crate) promise: Promise,
    /// When it has happened, or was noticed.
    pub(crate) time: Duration,
    pub(crate) text: String,
}

/// The five rules of delivery, and the further promises of the manual.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Promise {
    Age,
    Identity,
    Repair,
    Completeness,
    Promptness,
    /// A reader gets each message at most once.
    Once,
    /// A reader gets each author's messages in order, unless they are marked.
    InOrder,
    /// A reader gets each accepted message, or a gap for it.
    DeliveredOrReported,
    /// An accepted message arrives, unless its author could not keep it.
    Arrives,
    /// A refused message never arrives.
    RefusedStaysUnsent,
    /// A member keeps a message for the time of `--keep`, whatever the clocks show.
    HistoryStays,
    /// An acknowledged retained message stays until another replaces it.
    RetainedStays,
    /// No gap stands for messages that the node could have fetched, or that never existed.
    NoNeedlessGap,
    /// All members end with the same retained messages.
    RetainedAgree,
    /// A persistent MQTT session gets a late message, unless it has a later one of that author and topic.
    LateByMqtt,
    /// A device reads only what it may.
    Privacy,
    /// Once the faults have ended, commands are answered and messages arrive.
    Progress,
    /// A node ends when it is told to, and only then.
    Ends,
}

impl Promise {
    /// Returns whether a violation can still be mended by waiting.
    pub(crate) fn can_be_kept_later(self) -> bool {
        use Promise::{
            Age, Arrives, DeliveredOrReported, Identity, Progress, Repair, RetainedAgree, RetainedStays,
        };
        matches!(
            self,
            Age | Identity
                | Repair
                | DeliveredOrReported
                | Arrives
                | RetainedStays
                | RetainedAgree
                | Progress
        )
    }
}

impl fmt::Display for Promise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Promise::Age => "rule 1 (age deletes no reading that a permanent member still lacks)",
            Promise::Identity => "rule 2 (a message keeps one identity, and a restore undoes nothing)",
            Promise::Repair => "rule 3 (a node repairs what it has lost)",
            Promise::Completeness => "rule 4 (an incomplete answer never looks complete)",
            Promise::Promptness => "rule 5 (new messages do not wait behind old ones)",
            _ => return write!(f, "{self:?}"),
        })
    }
}

type Verdict = Result<(), Violation>;

/// A message as a reader has got it.
#[derive(Clone, Copy)]
struct Delivery<'a> {
    id: MessageId,
    event: &'a Event,
}

struct Oracle<'a> {
    record: &'a Record<'a>,
    /// For each device, the messages that its reader has got, in that order.
    deliveries: Vec<Vec<Delivery<'a>>>,
    /// For each device, when its node first showed each message, to the reader or on its standard output.
    receipts: Vec<BTreeMap<MessageId, Duration>>,
}

/// Returns a violation of each rule that is broken. If all five hold, it returns the first of any other promise.
pub(crate) fn judge(record: &Record<'_>) -> Vec<Violation> {
    let deliveries = record.devices.iter().map(|device| identified(record, &device.events));
    let receipts = record.devices.iter().map(|device| receipts_of(record, device));
    let oracle = Oracle { record, deliveries: deliveries.collect(), receipts: receipts.collect() };
    let rules = [
        Oracle::check_age,
        Oracle::check_identity,
        Oracle::check_repair,
        Oracle::check_completeness,
        Oracle::check_promptness,
    ];
    let others = [
        Oracle::check_privacy,
        Oracle::check_refusals,
        Oracle::check_order,
        Oracle::check_output_order,
        Oracle::check_progress,
        Oracle::check_history,
        Oracle::check_losses,
        Oracle::check_arrival,
        Oracle::check_gaps,
        Oracle::check_mqtt,
        Oracle::check_retained_stay,
        Oracle::check_retained_agree,
        Oracle::check_once,
    ];
    let apply = |check: fn(&_, usize) -> Verdict| {
        (0..record.devices.len()).find_map(|device| check(&oracle, device).err())
    };
    let mut violations: Vec<_> = rules.into_iter().filter_map(apply).collect();
    if violations.is_empty() {
        violations.extend(others.into_iter().find_map(apply));
    }
    violations
}

/// Returns the messages of the scenario among some events.
fn identified<'a>(record: &Record<'_>, events: &'a [Event]) -> Vec<Delivery<'a>> {
    events
        .iter()
        .filter_map(|event| Some(Delivery { id: record.identify(event.text("text"))?, event }))
        .collect()
}

fn receipts_of(record: &Record<'_>, device: &DeviceRecord) -> BTreeMap<MessageId, Duration> {
    let mut receipts = BTreeMap::new();
    for event in device.runs.iter().flat_map(|run| &run.output).chain(&device.events) {
        if let Some(id) = record.identify(event.text("text")) {
            let time = receipts.entry(id).or_insert(event.time);
            *time = event.time.min(*time);
        }
    }
    receipts
}

impl Oracle<'_> {
    /// Checks that a device has answered all commands, and has got the last message of each other device.
    fn check_progress(&self, reader: usize) -> Verdict {
        let record = self.record;
        // MQTT 3 cannot refuse a message, so a broker outside the room does not answer.
        let must_answer = self.is_in_room(reader) || !record.plan.devices[reader].is_broker;
        let pending = record.messages_of(reader).find(|id| record.message(*id).outcome == Outcome::Pending);
        if must_answer && let Some(id) = pending {
            return self.fail(Promise::Progress, record.end, reader, "has not answered for", &[id]);
        }
        if !self.is_in_room(reader) {
            return Ok(());
        }
        for author in (0..record.devices.len()).filter(|author| self.is_in_room(*author)) {
            let Some(number) = record.devices[author].probe else {
                return self.fail(Promise::Progress, record.end, author, "takes no messages at the end", &[]);
            };
            let id = MessageId { author, number };
            // Without `queue`, a node refuses a message if all other members were removed.
            let mut others = record.plan.all_but(author).into_iter();
            let is_rightly_refused = record.message(id).outcome == Outcome::Refused
                && !record.plan.devices[author].queues
                && !others.any(|other| self.is_in_room(other));
            if !is_rightly_refused && self.is_meant_for(id, reader) && self.delivery(reader, id).is_none() {
                return self.fail(
                    Promise::Progress,
                    record.end,
                    reader,
                    "never gets the last message",
                    &[id],
                );
            }
        }
        Ok(())
    }

    /// Returns whether a device has to be in the room at the end.
    ///
    /// A removal also closes the invitation that the removed device has used, and a restored inviter has forgotten its
    /// guests. A device that had not surely joined by then may stay outside.
    fn is_in_room(&self, device: usize) -> bool {
        let record = self.record;
        let plan = &record.plan.devices[device];
        let has_expired = plan.role == Role::Ephemeral && record.ephemeral_expiry.is_some();
        if has_expired || record.devices[device].removal.is_some() {
            return false;
        }
        let inviter = if self.is_leaf(device) { record.plan.hub } else { OWNER };
        let mut closings = record.plan.faults.iter().filter(|fault| {
            fault.kind == FaultKind::Removal && record.plan.devices[fault.device].role == plan.role
        });
        device == inviter
            || plan.role == Role::Ephemeral
            || closings.all(|fault| self.was_listed(device, inviter, fault.time.start))
    }

    /// Returns whether an inviter had heard from a device before some time.
    fn was_listed(&self, device: usize, inviter: usize, time: Duration) -> bool {
        self.deliveries[inviter]
            .iter()
            .any(|delivery| delivery.id.author == device && delivery.event.time < time)
    }

    /// Returns whether a message's subject and author make it one for a reader.
    fn is_meant_for(&self, id: MessageId, reader: usize) -> bool {
        let subject = &self.record.message(id).subject;
        let own_prefix = format!("to/{}/", self.record.name(reader));
        !self.is_leaf(reader)
            || id.author == reader
            || subject.starts_with("all/")
            || subject.starts_with(&own_prefix)
    }

    fn is_leaf(&self, device: usize) -> bool {
        self.record.plan.devices[device].role == Role::Leaf
    }

    /// Returns the member whose node has passed a message into the room. For a leaf's message that is the hub.
    fn publisher(&self, id: MessageId) -> usize {
        if self.is_leaf(id.author) { self.record.plan.hub } else { id.author }
    }

    fn other_members(&self, device: usize) -> impl Iterator<Item = usize> {
        self.record.plan.all_but(device).into_iter().filter(|other| !self.is_leaf(*other))
    }

    /// Finds the first delivery of a message to a reader.
    fn delivery(&self, reader: usize, id: MessageId) -> Option<&Delivery<'_>> {
        self.deliveries[reader].iter().find(|delivery| delivery.id == id)
    }

    /// Fails unless a list of messages is empty.
    fn forbid(&self, promise: Promise, device: usize, text: &str, ids: &[MessageId]) -> Verdict {
        match ids.first() {
            Some(first) => self.fail(promise, self.record.message(*first).time, device, text, ids),
            None => Ok(()),
        }
    }

    fn fail(
        &self,
        promise: Promise,
        time: Duration,
        device: usize,
        text: &str,
        ids: &[MessageId],
    ) -> Verdict {
        let text = format!("{} {text} {}", self.record.name(device), self.record.describe(ids));
        Err(Violation { promise, time, text })
    }
}
