//! The standing faults of a node: what is wrong now, and needs the user.
//!
//! One list feeds `status`, the page and the metrics. The log gets a line when a fault begins or its sentence changes, and
//! one when it ends.
//!
//! Faults begin before the node exists, as with its key, and on the threads that write its files. So a module reports them as
//! it logs, without a handle: each thread knows the list of the node that it works for, and passes it on to the threads that
//! it starts.

use std::{
    cell::RefCell,
    fmt::Display,
    sync::Arc,
    time::{Duration, Instant},
};

use log::Level;

use crate::base::{limits, model::Invitation, mutex::Mutex};

/// A [`Reporter`] whose lines in the log are those of the calling module.
macro_rules! faults {
    ($kind:expr) => {
        $crate::base::faults::Reporter::new($kind, $crate::base::logs::targets::target!())
    };
}
pub(crate) use faults;

/// The kinds of faults, the gravest first. docs/monitoring.md explains each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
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
pub(crate) struct StandingFault {
    pub(crate) kind: Kind,
    /// The path, room, address or option that it is about.
    pub(crate) subject: String,
    /// What is wrong, and what to do.
    pub(crate) message: String,
    pub(crate) lasted: Duration,
}

/// The faults of one node. A clone is the same list.
#[derive(Clone, Default)]
pub(crate) struct FaultList(Arc<Mutex<Vec<Entry>>>);

/// Begins and ends faults of one kind, in the list of this thread. Each subject has at most one.
pub(crate) struct Reporter {
    list: FaultList,
    kind: Kind,
    target: &'static str,
    level: Level,
}

/// Tells whether a fault still stands at a time, where no event announces its end.
type Probe = Box<dyn Fn(Instant) -> bool + Send>;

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

thread_local! {
    static CURRENT: RefCell<FaultList> = RefCell::default();
}

impl Kind {
    pub(crate) const ALL: [Kind; Kind::NotCached as usize + 1] = [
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
    pub(crate) fn word(self) -> &'static str {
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
    pub(crate) fn is_urgent(self) -> bool {
        self <= Kind::RoomFull
    }
}

impl FaultList {
    /// The list of the node that this thread works for.
    pub(crate) fn current() -> Self {
        CURRENT.with_borrow(Self::clone)
    }

    /// This thread reports to this list from now on.
    pub(crate) fn make_current(&self) {
        CURRENT.with_borrow_mut(|current| {
            if !Arc::ptr_eq(&current.0, &self.0) {
                *current = self.clone();
            }
        });
    }

    /// Ends the faults whose probes find no cause any more.
    pub(crate) fn probe(&self, now: Instant) {
        self.end(&|entry| entry.probe.as_ref().is_some_and(|stands| !stands(now)));
    }

    /// The gravest first, and of one kind the oldest.
    pub(crate) fn standing(&self, now: Instant) -> Vec<StandingFault> {
        let fault = |entry: &Entry| StandingFault {
            kind: entry.kind,
            subject: entry.subject.clone(),
            message: entry.message.clone(),
            lasted: now.saturating_duration_since(entry.since),
        };
        self.0.lock().iter().map(fault).collect()
    }

    /// Why data of the user is not on the disk, if some is not.
    pub(crate) fn why_unsaved(&self) -> Option<String> {
        let entries = self.0.lock();
        let unsaved = entries.iter().filter(|entry| entry.kind == Kind::NotStored);
        let messages: Vec<&str> = unsaved.map(|entry| &*entry.message).collect();
        (!messages.is_empty()).then(|| messages.join("; "))
    }

    fn end(&self, is_over: &dyn Fn(&Entry) -> bool) {
        let ended: Vec<Entry> = self.0.lock().extract_if(.., |entry| is_over(entry)).collect();
        for Entry { target, level, kind, subject, .. } in ended {
            log::log!(target: target, level, "the fault {} of '{subject}' has ended", kind.word());
        }
    }
}

impl Reporter {
    pub(crate) fn new(kind: Kind, target: &'static str) -> Self {
        Reporter { list: FaultList::current(), kind, target, level: Level::Warn }
    }

    /// `is_shown`: the chat shows the same sentence as an event, so the log has it only with `-v`.
    pub(crate) fn shown(self, is_shown: bool) -> Self {
        Reporter { level: if is_shown { Level::Info } else { Level::Warn }, ..self }
    }

    /// A fault stands until [`Self::end`].
    pub(crate) fn begin(&self, subject: &dyn Display, message: String) {
        self.insert(subject, &message, None);
    }

    /// A fault stands for as long as `stands` finds its cause.
    pub(crate) fn begin_while(
        &self,
        subject: &dyn Display,
        message: String,
        stands: impl Fn() -> bool + Send + 'static,
    ) {
        self.insert(subject, &message, Some(Box::new(move |_| stands())));
    }

    /// A fault shows only now and then. It stands until it has not occurred for [`limits::FAULT_LAPSE`].
    pub(crate) fn occur(&self, subject: &dyn Display, message: String) {
        let until = Instant::now() + limits::FAULT_LAPSE;
        self.insert(subject, &message, Some(Box::new(move |now| now < until)));
    }

    /// The fault of a subject ends, if it has one.
    pub(crate) fn end(&self, subject: &dyn Display) {
        let subject = subject.to_string();
        self.list.end(&|entry| entry.kind == self.kind && entry.subject == subject);
    }

    /// Begins a fault, or without a message ends it.
    pub(crate) fn set(&self, subject: &dyn Display, message: Option<String>) {
        match message {
            Some(message) => self.begin(subject, message),
            None => self.end(subject),
        }
    }

    /// These subjects and messages are all the faults of the kind now.
    pub(crate) fn set_all(&self, all: Vec<(String, String)>) {
        let stands = |entry: &Entry| all.iter().any(|(subject, _)| *subject == entry.subject);
        self.list.end(&|entry| entry.kind == self.kind && !stands(entry));
        all.into_iter().for_each(|(subject, message)| self.begin(&subject, message));
    }

    fn insert(&self, subject: &dyn Display, message: &str, probe: Option<Probe>) {
        let Reporter { kind, target, level, .. } = *self;
        // The error of a configuration may quote an invitation, and operators see the list.
        let (subject, message) = (subject.to_string(), Invitation::hide_secrets(message).to_string());
        let mut entries = self.list.0.lock();
        let start = entries.partition_point(|entry| entry.kind < kind);
        let end = entries.partition_point(|entry| entry.kind <= kind);
        if let Some(entry) = entries[start..end].iter_mut().find(|entry| entry.subject == subject) {
            entry.probe = probe;
            if entry.message == message {
                return;
            }
            entry.message.clone_from(&message);
        } else if end - start < limits::FAULTS_OF_KIND {
            let (message, since) = (message.clone(), Instant::now());
            entries.insert(end, Entry { kind, subject, message, since, target, level, probe });
        }
        drop(entries);
        log::log!(target: target, level, "{message}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subjects(now: Instant) -> Vec<String> {
        let list = FaultList::current();
        list.probe(now);
        list.standing(now).into_iter().map(|fault| fault.subject).collect()
    }

    #[test]
    fn the_gravest_fault_comes_first_and_each_ends_in_its_own_way() {
        FaultList::default().make_current();
        faults!(Kind::OverBudget).occur(&"values", "evicted".into());
        faults!(Kind::Damaged).begin_while(&"peers", "damaged".into(), || false);
        faults!(Kind::RoomClosed).begin(&"den", "removed".into());
        faults!(Kind::NotStored).begin(&"mail", "full".into());
        faults!(Kind::NotStored).begin(&"mail", "read-only".into());
        assert_eq!(subjects(Instant::now()), ["mail", "den", "values"]);
        assert_eq!(FaultList::current().why_unsaved().as_deref(), Some("read-only"));
        faults!(Kind::RoomClosed).set_all(vec![("attic".into(), "removed".into())]);
        assert_eq!(subjects(Instant::now() + limits::FAULT_LAPSE), ["mail", "attic"]);
        faults!(Kind::NotStored).end(&"mail");
        assert_eq!(FaultList::current().why_unsaved(), None);
    }

    #[test]
    fn many_faults_of_one_kind_displace_no_other() {
        FaultList::default().make_current();
        (0..2 * limits::FAULTS_OF_KIND).for_each(|file| faults!(Kind::Damaged).begin(&file, String::new()));
        faults!(Kind::Identity).begin(&"key", String::new());
        assert_eq!(subjects(Instant::now())[limits::FAULTS_OF_KIND..], ["key"]);
    }

    #[test]
    fn a_node_has_the_faults_of_its_own_threads_only() {
        FaultList::default().make_current();
        let report = |subject: &'static str| move || faults!(Kind::Damaged).begin(&subject, String::new());
        crate::base::on_thread::on_thread(report("own")).expect("a thread").recv_blocking().expect("it ends");
        std::thread::spawn(report("of another node")).join().expect("it ends");
        assert_eq!(subjects(Instant::now()), ["own"]);
    }
}
