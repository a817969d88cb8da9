//! The list of a node's active faults: problems that persist and need the user's attention.
//!
//! The list feeds `status`, the web page and the metrics. A line is logged when a fault begins, when its
//! message changes, and when it ends.
//!
//! Faults can begin before the node exists, as when its key is loaded, and on the threads that write its
//! files. So the list is created with the node's configuration, and each component that reports faults gets a
//! clone.

use std::{
    fmt::{self, Display},
    sync::Arc,
    time::{Duration, Instant},
};

use log::Level;

use crate::{errands::Errands, limits, mutex::Mutex};

/// Creates a [`Reporter`] for a [`FaultList`] that logs with the target of the calling module.
#[macro_export]
macro_rules! __faults {
    ($list:expr, $kind:expr) => {
        $list.reporter($kind, module_path!())
    };
}
pub use __faults as faults;

/// The kinds of faults, the most severe first. docs/use/monitoring.md explains each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// User data exists only in memory. A node that stops with this fault has failed.
    NotStored,
    /// A configured address cannot be bound, or MQTT's certificate cannot be used.
    NotListening,
    /// This node cannot use a private room, for example because it was removed or has lost the room's key.
    RoomClosed,
    /// A private room is at its limit, so it cannot admit this node, or the peers that this node has invited.
    RoomFull,
    /// This node cannot verify the key with which the recovery code of a private room reads that room.
    RecoveryKey,
    /// A state file cannot be read, or was written by a later version.
    Unreadable,
    /// A state file or a file of the message history is damaged.
    Damaged,
    /// The node's key is temporary, readable by other users, or also in use by another node.
    Identity,
    /// The configuration is not in force, for example because a reload has failed or a restart is needed.
    Configuration,
    /// The system clock is not set, or differs by more than a day from those of all connected members.
    Clock,
    /// A configured bootstrap peer, relay or STUN server has been down for a minute.
    HostDown,
    /// A part of the node does not work, such as mDNS, the log or a disk that hangs, or a peer is too old.
    Unavailable,
    /// A limit of memory, disk space or a relay is nearly used up, or has caused a loss.
    OverBudget,
    /// A file cannot be written, and the next start can do without it.
    NotCached,
}

/// A snapshot of an active fault, for the frontends.
#[derive(Clone, Debug)]
pub struct ActiveFault {
    pub kind: Kind,
    /// The path, room, address or option that the fault concerns.
    pub subject: String,
    /// Describes the problem and its remedy.
    pub message: String,
    pub lasted: Duration,
}

/// The active faults of one node. Clones share the list.
#[derive(Clone)]
pub struct FaultList {
    /// Sorted by kind, and then by age.
    entries: Arc<Mutex<Vec<Entry>>>,
    /// The background thread for the `Probe::While` callbacks, which may block on a disk.
    errands: Arc<Errands>,
    /// Removes secrets from a subject or a message before it is listed.
    redact: fn(&str) -> String,
}

/// Begins and ends faults of one kind in one list. Each subject has at most one fault of that kind.
#[derive(Clone)]
pub struct Reporter {
    list: FaultList,
    kind: Kind,
    /// The log target of the module that reports the faults.
    target: &'static str,
    level: Level,
}

/// Decides whether a fault is still active, for faults whose end no event announces.
#[derive(Clone)]
enum Probe {
    /// The fault ends at this time.
    Until(Instant),
    /// The fault ends when this callback returns `false`.
    While(Arc<dyn Fn() -> bool + Send + Sync>),
}

struct Entry {
    kind: Kind,
    subject: String,
    message: String,
    since: Instant,
    /// The end is logged for the same module as the beginning, and at the same level.
    target: &'static str,
    level: Level,
    probe: Option<Probe>,
}

impl Kind {
    pub const ALL: [Kind; Kind::NotCached as usize + 1] = [
        Kind::NotStored,
        Kind::NotListening,
        Kind::RoomClosed,
        Kind::RoomFull,
        Kind::RecoveryKey,
        Kind::Unreadable,
        Kind::Damaged,
        Kind::Identity,
        Kind::Configuration,
        Kind::Clock,
        Kind::HostDown,
        Kind::Unavailable,
        Kind::OverBudget,
        Kind::NotCached,
    ];

    /// Returns the kind's machine-readable name.
    pub fn word(self) -> &'static str {
        match self {
            Kind::NotStored => "not_stored",
            Kind::NotListening => "not_listening",
            Kind::RoomClosed => "room_closed",
            Kind::RoomFull => "room_full",
            Kind::RecoveryKey => "recovery_key",
            Kind::Unreadable => "unreadable",
            Kind::Damaged => "damaged",
            Kind::Identity => "identity",
            Kind::Configuration => "configuration",
            Kind::Clock => "clock",
            Kind::HostDown => "host_down",
            Kind::Unavailable => "unavailable",
            Kind::OverBudget => "over_budget",
            Kind::NotCached => "not_cached",
        }
    }

    /// Whether this kind matters more to the user than an explanation of why the node finds no peers.
    pub fn is_urgent(self) -> bool {
        self <= Kind::RoomFull
    }
}

/// Creates a list that does not redact messages.
impl Default for FaultList {
    fn default() -> Self {
        FaultList::redacting(str::to_owned)
    }
}

impl fmt::Debug for FaultList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FaultList").finish_non_exhaustive()
    }
}

impl FaultList {
    /// Creates a list that passes each subject and message through `redact`.
    pub fn redacting(redact: fn(&str) -> String) -> Self {
        FaultList { entries: Arc::default(), errands: Errands::new(limits::ERRAND_PATIENCE), redact }
    }

    /// The macro `faults!` calls this with the log target of its module.
    pub fn reporter(&self, kind: Kind, target: &'static str) -> Reporter {
        Reporter { list: self.clone(), kind, target, level: Level::Warn }
    }

    /// Runs the probes, and ends the faults that have expired or whose cause is gone. The callbacks run on
    /// the background thread, and are skipped while that thread is stuck (`is_behind`).
    pub fn probe(&self, now: Instant) {
        self.end_matching(&|entry| matches!(entry.probe, Some(Probe::Until(expiry)) if expiry <= now));
        let probes: Vec<Probe> = self.entries.lock().iter().filter_map(|entry| entry.probe.clone()).collect();
        for probe in probes {
            if let Probe::While(is_active) = probe
                && !self.errands.is_behind()
            {
                let list = self.clone();
                self.errands.run(Box::new(move || {
                    if is_active() {
                        return;
                    }
                    // The fault is identified by its callback. If it was reported again in the meantime, it
                    // has another callback, and stays active.
                    list.end_matching(&|entry| match &entry.probe {
                        Some(Probe::While(callback)) => Arc::ptr_eq(callback, &is_active),
                        _ => false,
                    });
                }));
            }
        }
    }

    /// Returns the active faults, the most severe kind first, and the oldest first within a kind.
    pub fn active(&self, now: Instant) -> Vec<ActiveFault> {
        let fault = |entry: &Entry| ActiveFault {
            kind: entry.kind,
            subject: (self.redact)(&entry.subject),
            message: entry.message.clone(),
            lasted: now.saturating_duration_since(entry.since),
        };
        self.entries.lock().iter().map(fault).collect()
    }

    pub fn has(&self, kind: Kind) -> bool {
        self.entries.lock().iter().any(|entry| entry.kind == kind)
    }

    /// Returns the kind of each active fault.
    pub fn kinds(&self) -> Vec<Kind> {
        self.entries.lock().iter().map(|entry| entry.kind).collect()
    }

    /// Returns the joined messages of the [`Kind::NotStored`] faults, if there are any.
    pub fn why_unsaved(&self) -> Option<String> {
        let entries = self.entries.lock();
        let unsaved = entries.iter().filter(|entry| entry.kind == Kind::NotStored);
        let messages: Vec<&str> = unsaved.map(|entry| &*entry.message).collect();
        (!messages.is_empty()).then(|| messages.join("; "))
    }

    /// Removes the faults that `is_over` accepts, and logs the end of each.
    fn end_matching(&self, is_over: &dyn Fn(&Entry) -> bool) {
        let ended: Vec<Entry> = self.entries.lock().extract_if(.., |entry| is_over(entry)).collect();
        for Entry { target, level, kind, subject, .. } in ended {
            log::log!(target: target, level, "the fault {} of '{subject}' has ended", kind.word());
        }
    }
}

impl Reporter {
    /// Returns a reporter that logs at the info level instead of as a warning if `is_shown_in_chat`, which
    /// means that the user already sees the same message there, as an event.
    pub fn shown_in_chat(self, is_shown_in_chat: bool) -> Self {
        Reporter { level: if is_shown_in_chat { Level::Info } else { Level::Warn }, ..self }
    }

    /// Begins a fault that is active until [`Self::end`] is called.
    pub fn begin(&self, subject: &dyn Display, message: String) {
        self.insert(subject, &message, None);
    }

    /// Begins a fault that is active for as long as `is_active` returns `true`.
    pub fn begin_while(
        &self,
        subject: &dyn Display,
        message: String,
        is_active: impl Fn() -> bool + Send + Sync + 'static,
    ) {
        self.insert(subject, &message, Some(Probe::While(Arc::new(is_active))));
    }

    /// Reports an intermittent fault. It is active until it has not occurred for [`limits::FAULT_LAPSE`].
    pub fn report_intermittent(&self, subject: &dyn Display, message: String) {
        self.begin_until(subject, message, Instant::now() + limits::FAULT_LAPSE);
    }

    /// Begins a fault that ends at `until`, unless it is reported again before that.
    pub fn begin_until(&self, subject: &dyn Display, message: String, until: Instant) {
        self.insert(subject, &message, Some(Probe::Until(until)));
    }

    /// Ends the fault of a subject, if it has one.
    pub fn end(&self, subject: &dyn Display) {
        let subject = subject.to_string();
        self.list.end_matching(&|entry| entry.kind == self.kind && entry.subject == subject);
    }

    /// Begins a fault if there is a message, and ends it otherwise.
    pub fn set(&self, subject: &dyn Display, message: Option<String>) {
        match message {
            Some(message) => self.begin(subject, message),
            None => self.end(subject),
        }
    }

    /// Replaces all faults of this kind with the given pairs of subject and message.
    pub fn set_all(&self, all: Vec<(String, String)>) {
        let is_active = |entry: &Entry| all.iter().any(|(subject, _)| *subject == entry.subject);
        self.list.end_matching(&|entry| entry.kind == self.kind && !is_active(entry));
        for (subject, message) in all {
            self.begin(&subject, message);
        }
    }

    /// Adds the fault of a subject, or updates it if it is listed already. Logs the message unless the listed
    /// fault has the same one. A fault that exceeds the limit for its kind is only logged.
    fn insert(&self, subject: &dyn Display, message: &str, probe: Option<Probe>) {
        let Reporter { kind, target, level, .. } = *self;
        let subject = subject.to_string();
        // Redact the message: a configuration error may quote an invitation, which is a secret, and the peers
        // that control this node remotely can see the list.
        let message = (self.list.redact)(message);
        let mut entries = self.list.entries.lock();
        let kind_start = entries.partition_point(|entry| entry.kind < kind);
        let kind_end = entries.partition_point(|entry| entry.kind <= kind);
        if let Some(entry) = entries[kind_start..kind_end].iter_mut().find(|entry| entry.subject == subject) {
            entry.probe = probe;
            if entry.message == message {
                return;
            }
            entry.message.clone_from(&message);
        } else if kind_end - kind_start < limits::FAULTS_OF_KIND {
            let message = message.clone();
            let since = Instant::now();
            entries.insert(kind_end, Entry { kind, subject, message, since, target, level, probe });
        }
        drop(entries);
        log::log!(target: target, level, "{message}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subjects(list: &FaultList, now: Instant) -> Vec<String> {
        list.probe(now);
        list.active(now).into_iter().map(|fault| fault.subject).collect()
    }

    #[test]
    fn the_gravest_fault_comes_first_and_each_ends_in_its_own_way() {
        let list = FaultList::default();
        faults!(list, Kind::OverBudget).report_intermittent(&"values", "evicted".into());
        faults!(list, Kind::Damaged).begin_while(&"peers", "damaged".into(), || false);
        faults!(list, Kind::RoomClosed).begin(&"den", "removed".into());
        faults!(list, Kind::NotStored).begin(&"mail", "full".into());
        faults!(list, Kind::NotStored).begin(&"mail", "read-only".into());
        assert_eq!(subjects(&list, Instant::now()), ["mail", "den", "values"]);
        assert_eq!(list.why_unsaved().as_deref(), Some("read-only"));
        faults!(list, Kind::RoomClosed).set_all(vec![("attic".into(), "removed".into())]);
        assert_eq!(subjects(&list, Instant::now() + limits::FAULT_LAPSE), ["mail", "attic"]);
        faults!(list, Kind::NotStored).end(&"mail");
        assert_eq!(list.why_unsaved(), None);
    }

    #[test]
    fn a_fault_stands_while_its_probe_hangs() {
        let (list, (_release, hang)) = (FaultList::default(), async_channel::bounded::<()>(1));
        faults!(list, Kind::Damaged)
            .begin_while(&"mail", String::new(), move || hang.recv_blocking().is_ok());
        assert_eq!(subjects(&list, Instant::now()), ["mail"]);
    }

    #[test]
    fn many_faults_of_one_kind_displace_no_other() {
        let list = FaultList::default();
        (0..2 * limits::FAULTS_OF_KIND)
            .for_each(|file| faults!(list, Kind::Damaged).begin(&file, String::new()));
        faults!(list, Kind::Identity).begin(&"key", String::new());
        assert_eq!(subjects(&list, Instant::now())[limits::FAULTS_OF_KIND..], ["key"]);
    }
}
