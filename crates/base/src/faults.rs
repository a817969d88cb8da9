//! The standing faults of a node: what is wrong now, and needs the user.
//!
//! One list feeds `status`, the page and the metrics. The log gets a line when a fault begins or its sentence changes, and
//! one when it ends.
//!
//! Faults begin before the node exists, as with its key, and on the threads that write its files. So the list is made with
//! the node's configuration, and each part that reports faults is given a clone.

use std::{
    fmt::{self, Display},
    sync::Arc,
    time::{Duration, Instant},
};

use log::Level;

use crate::{errands::Errands, limits, mutex::Mutex};

/// A [`Reporter`] for a [`FaultList`], whose lines in the log are those of the calling module.
#[doc(hidden)]
#[macro_export]
macro_rules! __faults {
    ($list:expr, $kind:expr) => {
        $list.reporter($kind, $crate::logs::targets::target!())
    };
}
pub use __faults as faults;

/// The kinds of faults, the gravest first. docs/use/monitoring.md explains each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Data of the user is in memory only. A node that stops with this fault has failed.
    NotStored,
    NotListening,
    RoomClosed,
    RoomFull,
    RecoveryKey,
    Unreadable,
    Damaged,
    Identity,
    Configuration,
    Clock,
    HostDown,
    Unavailable,
    OverBudget,
    /// A file cannot be written, and the next start can do without it.
    NotCached,
}

/// A fault as the frontends see it.
#[derive(Clone, Debug)]
pub struct StandingFault {
    pub kind: Kind,
    /// The path, room, address or option that it is about.
    pub subject: String,
    /// What is wrong, and what to do.
    pub message: String,
    pub lasted: Duration,
}

/// The faults of one node. A clone is the same list.
#[derive(Clone)]
pub struct FaultList {
    entries: Arc<Mutex<Vec<Entry>>>,
    /// Runs the probes, which may look at a disk.
    errands: Arc<Errands>,
    /// Removes secrets from a message before it is listed.
    redact: fn(&str) -> String,
}

/// Begins and ends faults of one kind in one list. Each subject has at most one.
#[derive(Clone)]
pub struct Reporter {
    list: FaultList,
    kind: Kind,
    target: &'static str,
    level: Level,
}

/// Tells whether a fault still stands, where no event announces its end.
#[derive(Clone)]
enum Probe {
    Until(Instant),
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

    /// The word for programs.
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

    /// Whether it matters more than why the node finds no peers.
    pub fn is_urgent(self) -> bool {
        self <= Kind::RoomFull
    }
}

/// A list that keeps messages as they are.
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
    /// Creates a list that passes each message through `redact`.
    pub fn redacting(redact: fn(&str) -> String) -> Self {
        FaultList { entries: Arc::default(), errands: Errands::new(limits::ERRAND_PATIENCE), redact }
    }

    /// The macro `faults!` calls this with the log target of its module.
    pub fn reporter(&self, kind: Kind, target: &'static str) -> Reporter {
        Reporter { list: self.clone(), kind, target, level: Level::Warn }
    }

    /// Shows the present faults of another list for as long as they stand there. The other list has logged them.
    pub fn include(&self, other: &FaultList) {
        for StandingFault { kind, subject, message, .. } in other.standing(Instant::now()) {
            let other = other.clone();
            let name = subject.clone();
            let stands = move || {
                other.probe(Instant::now());
                other.entries.lock().iter().any(|entry| entry.kind == kind && entry.subject == name)
            };
            faults!(self, kind).shown(true).begin_while(&subject, message, stands);
        }
    }

    /// Ends the faults whose probes find no cause any more.
    pub fn probe(&self, now: Instant) {
        self.end(&|entry| matches!(entry.probe, Some(Probe::Until(end)) if end <= now));
        let probes: Vec<Probe> = self.entries.lock().iter().filter_map(|entry| entry.probe.clone()).collect();
        for probe in probes {
            if let (Probe::While(stands), false) = (probe, self.errands.is_behind()) {
                let list = self.clone();
                self.errands.run(Box::new(move || {
                    if !stands() {
                        list.end(&|entry| matches!(&entry.probe, Some(Probe::While(own)) if Arc::ptr_eq(own, &stands)));
                    }
                }));
            }
        }
    }

    /// The gravest first, and of one kind the oldest.
    pub fn standing(&self, now: Instant) -> Vec<StandingFault> {
        let fault = |entry: &Entry| StandingFault {
            kind: entry.kind,
            subject: entry.subject.clone(),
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

    /// Why data of the user is not on the disk, if some is not.
    pub fn why_unsaved(&self) -> Option<String> {
        let entries = self.entries.lock();
        let unsaved = entries.iter().filter(|entry| entry.kind == Kind::NotStored);
        let messages: Vec<&str> = unsaved.map(|entry| &*entry.message).collect();
        (!messages.is_empty()).then(|| messages.join("; "))
    }

    fn end(&self, is_over: &dyn Fn(&Entry) -> bool) {
        let ended: Vec<Entry> = self.entries.lock().extract_if(.., |entry| is_over(entry)).collect();
        for Entry { target, level, kind, subject, .. } in ended {
            log::log!(target: target, level, "the fault {} of '{subject}' has ended", kind.word());
        }
    }
}

impl Reporter {
    /// `is_shown`: the chat shows the same sentence as an event, so the log has it only with `-v`.
    pub fn shown(self, is_shown: bool) -> Self {
        Reporter { level: if is_shown { Level::Info } else { Level::Warn }, ..self }
    }

    /// A fault stands until [`Self::end`].
    pub fn begin(&self, subject: &dyn Display, message: String) {
        self.insert(subject, &message, None);
    }

    /// A fault stands for as long as `stands` finds its cause.
    pub fn begin_while(
        &self,
        subject: &dyn Display,
        message: String,
        stands: impl Fn() -> bool + Send + Sync + 'static,
    ) {
        self.insert(subject, &message, Some(Probe::While(Arc::new(stands))));
    }

    /// A fault shows only now and then. It stands until it has not occurred for [`limits::FAULT_LAPSE`].
    pub fn occur(&self, subject: &dyn Display, message: String) {
        let until = Instant::now() + limits::FAULT_LAPSE;
        self.insert(subject, &message, Some(Probe::Until(until)));
    }

    /// The fault of a subject ends, if it has one.
    pub fn end(&self, subject: &dyn Display) {
        let subject = subject.to_string();
        self.list.end(&|entry| entry.kind == self.kind && entry.subject == subject);
    }

    /// Begins a fault, or without a message ends it.
    pub fn set(&self, subject: &dyn Display, message: Option<String>) {
        match message {
            Some(message) => self.begin(subject, message),
            None => self.end(subject),
        }
    }

    /// These subjects and messages are all the faults of the kind now.
    pub fn set_all(&self, all: Vec<(String, String)>) {
        let stands = |entry: &Entry| all.iter().any(|(subject, _)| *subject == entry.subject);
        self.list.end(&|entry| entry.kind == self.kind && !stands(entry));
        all.into_iter().for_each(|(subject, message)| self.begin(&subject, message));
    }

    fn insert(&self, subject: &dyn Display, message: &str, probe: Option<Probe>) {
        let Reporter { kind, target, level, .. } = *self;
        // The error of a configuration may quote an invitation, and operators see the list.
        let subject = subject.to_string();
        let message = (self.list.redact)(message);
        let mut entries = self.list.entries.lock();
        let start = entries.partition_point(|entry| entry.kind < kind);
        let end = entries.partition_point(|entry| entry.kind <= kind);
        if let Some(entry) = entries[start..end].iter_mut().find(|entry| entry.subject == subject) {
            entry.probe = probe;
            if entry.message == message {
                return;
            }
            entry.message.clone_from(&message);
        } else if end - start < limits::FAULTS_OF_KIND {
            let message = message.clone();
            let since = Instant::now();
            entries.insert(end, Entry { kind, subject, message, since, target, level, probe });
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
        list.standing(now).into_iter().map(|fault| fault.subject).collect()
    }

    #[test]
    fn the_gravest_fault_comes_first_and_each_ends_in_its_own_way() {
        let list = FaultList::default();
        faults!(list, Kind::OverBudget).occur(&"values", "evicted".into());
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

    #[test]
    fn a_list_has_the_faults_of_another_only_if_it_includes_them() {
        let (own, other) = (FaultList::default(), FaultList::default());
        faults!(other, Kind::NotCached).begin(&"token", String::new());
        assert!(subjects(&own, Instant::now()).is_empty());
        own.include(&other);
        assert_eq!(subjects(&own, Instant::now()), ["token"]);
        faults!(other, Kind::NotCached).end(&"token");
        assert!(subjects(&own, Instant::now()).is_empty());
    }
}
