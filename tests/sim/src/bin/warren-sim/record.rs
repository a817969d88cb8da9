//! Everything that has happened in a scenario, for the oracle to judge.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use warren_sim::{Event, MqttMessage};

use crate::plan::{Fault, FaultKind, Plan, Start};

pub(crate) struct Record<'a> {
    pub(crate) plan: &'a Plan,
    /// One for each device of the plan.
    pub(crate) devices: Vec<DeviceRecord>,
    /// The time by which the ephemeral invitation has expired, if it does.
    pub(crate) ephemeral_expiry: Option<Duration>,
    pub(crate) end: Duration,
}

#[derive(Clone, Default)]
pub(crate) struct DeviceRecord {
    pub(crate) runs: Vec<Run>,
    /// The times at which it was restored from a backup.
    pub(crate) restores: Vec<Duration>,
    /// The times at which it started with damaged pages in its database.
    pub(crate) damages: Vec<Duration>,
    /// The time from the command that removed it to the answer.
    pub(crate) removal: Option<Range<Duration>>,
    /// The messages that it has published. Each text begins with the device's name and the message's index here.
    pub(crate) messages: Vec<Message>,
    /// The index of the message that it has published after all faults had ended.
    pub(crate) probe: Option<usize>,
    /// The messages and gaps that its reader with a cursor has got.
    pub(crate) events: Vec<Event>,
    /// When the node has accepted that reader.
    pub(crate) reading_since: Option<Duration>,
    /// The visits that its node has accepted, and served to their end.
    pub(crate) visits: Vec<Visit>,
    /// A time by which its persistent MQTT session had subscribed.
    pub(crate) mqtt_subscribed: Option<Duration>,
    pub(crate) mqtt_messages: Vec<MqttMessage>,
    /// The retained messages that its node has at the end, by their subjects.
    pub(crate) retained: BTreeMap<String, String>,
    /// How often its node's history lists each text at the end.
    pub(crate) history: BTreeMap<String, usize>,
}

/// A reader without a cursor, which has followed the room for a while.
#[derive(Clone)]
pub(crate) struct Visit {
    pub(crate) start: Start,
    /// The time from the node's answer until the reader left.
    pub(crate) time: Range<Duration>,
    pub(crate) events: Vec<Event>,
}

/// One start of a node.
#[derive(Clone, Default)]
pub(crate) struct Run {
    pub(crate) started: Duration,
    /// `None` if the node ended before it had reported its start.
    pub(crate) peer_id: Option<String>,
    pub(crate) end: Option<(Duration, RunEnd)>,
    /// The events on its standard output.
    pub(crate) output: Vec<Event>,
    /// Whether the node has logged that it drops messages at a bound of its disk.
    pub(crate) has_reported_eviction: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunEnd {
    Stopped,
    /// Also a stop that could not save everything.
    Killed,
    LostPower,
}

#[derive(Clone, Debug)]
pub(crate) struct Message {
    /// The index of the run in which it was published.
    pub(crate) run: usize,
    pub(crate) time: Duration,
    pub(crate) subject: String,
    pub(crate) is_retained: bool,
    pub(crate) outcome: Outcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Pending,
    Accepted,
    Refused,
    /// The node has accepted the message, but has it only in memory until its disk works again.
    Unstored,
    /// The node has ended before its answer. Readers may or may not get it.
    Unknown,
}

/// A message, by its author and its index there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MessageId {
    pub(crate) author: usize,
    pub(crate) number: usize,
}

impl Record<'_> {
    pub(crate) fn message(&self, id: MessageId) -> &Message {
        &self.devices[id.author].messages[id.number]
    }

    pub(crate) fn messages_of(&self, author: usize) -> impl Iterator<Item = MessageId> + use<> {
        (0..self.devices[author].messages.len()).map(move |number| MessageId { author, number })
    }

    pub(crate) fn all_messages(&self) -> impl Iterator<Item = MessageId> {
        (0..self.devices.len()).flat_map(|author| self.messages_of(author))
    }

    /// Finds the message that has this text. Nodes also publish messages of their own, which have none.
    pub(crate) fn identify(&self, text: &str) -> Option<MessageId> {
        let mut words = text.split(' ');
        let name = words.next()?;
        let author = self.plan.devices.iter().position(|device| device.name == name)?;
        Some(MessageId { author, number: words.next()?.parse().ok()? })
    }

    pub(crate) fn name(&self, device: usize) -> &str {
        self.plan.devices[device].name
    }

    /// Describes messages as their texts begin.
    pub(crate) fn describe(&self, ids: &[MessageId]) -> String {
        /// So many fit into a line. A long outage can lose thousands.
        const NAMED: usize = 8;
        let mut texts: Vec<_> =
            ids.iter().take(NAMED).map(|id| format!("'{} {}'", self.name(id.author), id.number)).collect();
        if ids.len() > NAMED {
            texts.push(format!("and {} more", ids.len() - NAMED));
        }
        texts.join(", ")
    }

    /// Returns whether two devices were running and linked during a whole time, without any fault of either.
    pub(crate) fn were_undisturbed(&self, devices: [usize; 2], time: Range<Duration>) -> bool {
        self.were_undisturbed_but(devices, time, |_| false)
    }

    /// Returns the same as [`Record::were_undisturbed`], but overlooks some kinds of faults.
    pub(crate) fn were_undisturbed_but(
        &self,
        devices: [usize; 2],
        time: Range<Duration>,
        is_overlooked: impl Fn(&FaultKind) -> bool,
    ) -> bool {
        let are_running = devices.iter().all(|device| {
            let mut runs = self.devices[*device].runs.iter();
            runs.any(|run| run.started <= time.start && run.end.is_none_or(|(end, _)| end >= time.end))
        });
        let mut faults = self
            .plan
            .faults
            .iter()
            .filter(|fault| fault.time.start <= time.end && time.start < fault.time.end);
        are_running
            && !faults.any(|fault| match &fault.kind {
                kind if is_overlooked(kind) => false,
                FaultKind::Rest(_) | FaultKind::IdleDays(_) => true,
                _ if !devices.contains(&fault.device) => false,
                FaultKind::Cut { others, .. } => devices.iter().any(|device| others.contains(device)),
                FaultKind::SlowLink { other, .. } => devices.contains(other),
                FaultKind::Flood(flood) => flood.bytes > 0,
                FaultKind::Restart(_)
                | FaultKind::Restore { .. }
                | FaultKind::Removal
                | FaultKind::Visit(_) => false,
                _ => true,
            })
    }

    /// Returns the first time from `start` on at which a device was running, awake and not cut off from all others.
    pub(crate) fn first_contact(&self, device: usize, start: Duration) -> Duration {
        let runs = &self.devices[device].runs;
        let downtimes = runs.windows(2).filter_map(|pair| Some(pair[0].end?.0..pair[1].started));
        let isolations = self.plan.faults.iter().filter(|fault| {
            fault.device == device
                && match &fault.kind {
                    FaultKind::Cut { others, .. } => others.len() + 1 == self.devices.len(),
                    FaultKind::Restarts { is_cut_off, .. } => *is_cut_off,
                    kind => *kind == FaultKind::Suspend,
                }
        });
        let absences: Vec<_> = downtimes.chain(isolations.map(|fault| fault.time.clone())).collect();
        let mut time = start;
        while let Some(absence) = absences.iter().find(|absence| absence.contains(&time)) {
            time = absence.end;
        }
        time
    }

    /// Returns whether a node has promised to deliver a message. Without its disk, it can only do so while it runs.
    pub(crate) fn is_accepted(&self, id: MessageId) -> bool {
        let message = self.message(id);
        let plan = &self.plan.devices[id.author];
        let is_in_memory = self.devices[id.author].runs[message.run].end.is_none() && !plan.has_small_memory;
        message.outcome == Outcome::Accepted || (message.outcome == Outcome::Unstored && is_in_memory)
    }

    /// Returns how long a time has lasted by a correct wall clock, including the rests and the idle days.
    pub(crate) fn true_length(&self, time: Range<Duration>) -> Duration {
        let mut length = time.end.saturating_sub(time.start);
        for fault in
            self.plan.faults.iter().filter(|fault| (time.start..=time.end).contains(&fault.time.start))
        {
            if let FaultKind::Rest(skipped) | FaultKind::IdleDays(skipped) = fault.kind {
                length += skipped;
            }
        }
        length
    }

    /// Returns the first time from `start` on at which days of running time have passed.
    pub(crate) fn next_idle_days(&self, start: Duration) -> Option<Duration> {
        let is_meant =
            |fault: &&Fault| matches!(fault.kind, FaultKind::IdleDays(_)) && fault.time.start >= start;
        self.plan.faults.iter().find(is_meant).map(|fault| fault.time.start)
    }

    /// Returns whether a device's history has a message at the end.
    pub(crate) fn is_in_history(&self, device: usize, id: MessageId) -> bool {
        self.devices[device].history.contains_key(&format!("{} {}", self.name(id.author), id.number))
    }

    /// Returns whether a device has had a fault of some kind at any time.
    pub(crate) fn has_had(&self, device: usize, is_meant: impl Fn(&FaultKind) -> bool) -> bool {
        self.plan.faults.iter().any(|fault| fault.device == device && is_meant(&fault.kind))
    }
}
