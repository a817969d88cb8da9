use libp2p::PeerId;
use warren_gossip::internal::spans::SequenceNumber;
use warren_model::dating::Dating;

use super::*;

/// The first batch of a run, said at a second of the steady clock.
fn batch(author: PeerId, run: u64, second: Steady, is_exact: bool) -> Batch {
    let said = Dating { at: 1000 * second, is_exact, is_shown_time_trusted: false };
    Batch {
        written: said,
        messages: 1,
        ..Batch::head(author, None, Timestamp::from_bits(run), SequenceNumber { run, number: 0 })
    }
}

fn sorted<const N: usize>(order: &RunOrder, author: PeerId, mut runs: [u64; N]) -> [u64; N] {
    runs.sort_by_key(|run| order.rank((author_of(&author), *run)));
    runs
}

#[test]
fn endings_beat_ages_and_ages_beat_ids() {
    let mut order = RunOrder::default();
    let ada = PeerId::random();
    for (run, second) in [(5, 100), (4, 101), (9, 10), (2, 200)] {
        order.note_batch(&batch(ada, run, second, true));
    }
    assert_eq!(sorted(&order, ada, [2, 4, 5, 9]), [9, 4, 5, 2]);
    order.note_endings(&batch(ada, 5, 100, true), &[batch(ada, 2, 99, false)]);
    order.note_batch(&batch(ada, 2, 300, true));
    assert_eq!(sorted(&order, ada, [2, 5]), [2, 5]);
}

#[test]
fn a_run_that_goes_on_passes_one_whose_only_batch_was_long_under_way() {
    let mut order = RunOrder::default();
    let ada = PeerId::random();
    order.note_batch(&batch(ada, 2, 100, true));
    order.note_batch(&batch(ada, 1, 120, true));
    assert!(order.take_has_changed());
    order.note_batch(&Batch { run_age: 50_000, ..batch(ada, 2, 150, true) });
    assert_eq!((sorted(&order, ada, [1, 2]), order.take_has_changed()), ([1, 2], true));
}

#[test]
fn the_order_outlasts_a_restart_and_the_time_off_makes_no_new_run_older() {
    let mut order = RunOrder::default();
    let ada = PeerId::random();
    let stored = [(3, 20), (7, 10)].map(|(run, second)| {
        order.note_batch(&batch(ada, run, second, true));
        ((author_of(&ada), run), 1000 * second)
    });
    assert_eq!(RunOrder::restore(&[], &stored).precedes(author_of(&ada), 3, 7), None, "0.4 stores no order");
    let mut order = RunOrder::restore(&order.encode(&stored), &stored);
    order.note_batch(&batch(ada, 5, -5000, true));
    assert_eq!(sorted(&order, ada, [3, 5, 7]), [7, 3, 5]);
}

#[test]
fn right_clocks_cost_no_sorting_and_no_storage_and_the_list_stays_bounded() {
    let mut order = RunOrder::default();
    for author in (0..40).map(|_| PeerId::random()) {
        for run in 1..50 {
            order.note_batch(&batch(author, run, 10 * run.cast_signed(), true));
        }
        assert!(order.indices_of(author_of(&author)).len() <= ORDERED_RUNS);
    }
    assert!(order.runs.len() < limits::RUNS && !order.take_has_changed());
    let stored: Vec<_> = order.runs.iter().map(|known| ((known.author, known.run), known.began)).collect();
    assert_eq!(order.encode(&stored), [0; 0]);
    let ada = PeerId::random();
    order.note_endings(&batch(ada, 1, 900, true), &[batch(ada, 2, 0, false)]);
    assert_eq!(sorted(&order, ada, [1, 2]), [2, 1], "a full list takes the old run that an ending names");
}

#[test]
fn with_a_right_clock_a_batch_that_was_long_under_way_keeps_its_place() {
    let mut order = RunOrder::default();
    let ada = PeerId::random();
    let runs = [99_000, 100_000].map(|ms| Timestamp::from_ms(ms).bits());
    for (run, second) in [(runs[1], 100), (runs[0], 120)] {
        let mut batch = batch(ada, run, second, true);
        batch.written.is_shown_time_trusted = true;
        order.note_batch(&batch);
    }
    assert_eq!(sorted(&order, ada, runs), runs);
}
