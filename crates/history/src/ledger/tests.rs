//! The floors that a ledger keeps in place of the runs that it forgets.

use super::*;

/// The number of runs in a crowded ledger.
const MANY: u64 = limits::RUNS as u64 + 100;

/// Returns the time of the only message of a run.
fn said(run: u64) -> Steady {
    1000 * run.cast_signed()
}

/// Records a run of which one message has arrived and was appended.
fn add_run(ledger: &mut Ledger, author: PeerId, run: u64, number: u32) {
    let mut record = Run::new(author, run, said(run));
    record.received_messages.insert(Span { first: SequenceNumber { run, number }, messages: 1 });
    record.end_offset = ledger.take_offsets(1) + 1;
    ledger.merge(record);
}

/// Returns a ledger with the runs from 1 to [`MANY`], and their author.
fn crowded() -> (Ledger, PeerId) {
    let mut ledger = Ledger::new();
    let author = PeerId::random();
    for run in 1..=MANY {
        add_run(&mut ledger, author, run, 0);
    }
    assert!(ledger.should_prune());
    (ledger, author)
}

#[test]
fn the_messages_of_forgotten_runs_are_below_the_floor_even_if_a_neighbour_got_them_a_moment_later() {
    let (mut ledger, author) = crowded();
    ledger.prune(&mut std::iter::empty(), false);
    assert!(ledger.run_count() <= limits::RUNS);
    for run in 1..=MANY {
        let id = (author_of(&author), run);
        match ledger.get(id) {
            Some(_) => assert_eq!(ledger.floor(id, 0), Steady::MIN, "run {run}"),
            None => assert!(ledger.floor(id, 0) >= said(run) + millis(GOSSIP_SPREAD_TIME), "run {run}"),
        }
    }
    assert_eq!(ledger.floor((author_of(&author), MANY + 1), 0), Steady::MIN, "a new run");
    assert_eq!(ledger.floor((author_of(&PeerId::random()), 1), 0), Steady::MIN, "an absent author");
}

#[test]
fn a_forgotten_run_that_continues_has_a_floor_only_for_its_earlier_messages() {
    let (mut ledger, author) = crowded();
    ledger.prune(&mut std::iter::empty(), false);
    // The author's goodbye or a later message makes a new record, which does not list message 0.
    add_run(&mut ledger, author, 1, 5);
    let id = (author_of(&author), 1);
    assert!(ledger.floor(id, 0) > said(1));
    assert_eq!(ledger.floor(id, 6), Steady::MIN);
}

#[test]
fn runs_that_leave_the_memory_get_a_floor_only_when_the_disk_forgets_them_too() {
    let (mut ledger, author) = crowded();
    ledger.prune(&mut std::iter::empty(), true);
    let id = (author_of(&author), 1);
    assert!(ledger.get(id).is_none());
    assert_eq!(ledger.floor(id, 0), Steady::MIN);
    ledger.disk_floors.raise(id, said(1));
    assert!(ledger.floor(id, 0) > said(1));
}

#[test]
fn the_floors_still_hold_when_a_disk_appears_that_has_none() {
    let (mut later, author) = crowded();
    later.prune(&mut std::iter::empty(), false);
    let mut restored = Ledger::new();
    restored.append(&later);
    let id = (author_of(&author), 1);
    assert!(restored.get(id).is_none());
    assert!(restored.floor(id, 0) > said(1));
}
