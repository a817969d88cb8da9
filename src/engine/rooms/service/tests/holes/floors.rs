//! A small history forgets runs, and their lines still do not come twice.

use std::time::Duration;

use super::super::network::{Network, held, offer, room};
use crate::{
    base::{
        faults::Kind,
        files::TestDir,
        model::{Timestamp, dating::Steady},
    },
    engine::rooms::history::ledger::Ledger,
};

const SECOND: Duration = Duration::from_secs(1);

/// Member 0 says each line in a run of its own.
fn say_in_runs(network: &mut Network, runs: usize) {
    for _ in 0..runs {
        let author = &mut network.machines[0];
        // The next line begins a run.
        author.node.rooms.sending.simulated().2.get_mut(&room()).expect("a member").sealed = Timestamp::END;
        author.speaker.backlog.push_back(1);
        network.run(SECOND / 2);
    }
    network.run(10 * SECOND);
}

#[test]
fn lines_of_forgotten_runs_do_not_come_twice_and_an_absent_authors_older_lines_still_come() {
    // With the greater number, the memory forgets runs as well.
    for (runs, restarts) in [(200, true), (800, false)] {
        fastrand::seed(1);
        let mut network = Network::new(&[64 << 20; 4], &[[0, 1], [0, 2], [1, 2], [1, 3]], false);
        (network.machines[1].disk, network.machines[1].disk_bytes) = (Some(TestDir::new()), Some(512 << 10));
        (network.links[2].cuts, network.links[3].cuts) = (1, 1);
        network.kill(1, false);
        network.start(1);
        network.run(60 * SECOND);
        network.machines[3].speaker.backlog.push_back(1);
        network.machines[0].speaker.padding = 8000;
        say_in_runs(&mut network, runs);
        if restarts {
            network.kill(1, false);
            network.start(1);
        }
        (network.links[2].cuts, network.links[3].cuts) = (0, 0);
        network.run(60 * SECOND);
        let first = held(&network, 2)[..5].to_vec();
        offer(&mut network, 1, &first);
        network.run(30 * SECOND);
        let follower = &network.machines[1].follower;
        assert_eq!((follower.lines_of(0), follower.lines_of(3)), (Vec::from_iter(0..runs), vec![0]));
        assert_eq!(follower.log.len(), runs + 1, "there is no gap");
        let faults = network.machines[1].node.faults.standing(std::time::Instant::now());
        assert!(faults.iter().any(|fault| fault.kind == Kind::OverBudget && fault.subject == "den"));
    }
}

#[test]
fn lines_of_runs_that_a_node_without_a_disk_has_forgotten_do_not_come_twice() {
    fastrand::seed(1);
    let budgets = [64 << 20, 16 << 10, 64 << 20, 64 << 20];
    let mut network = Network::new(&budgets, &[[0, 1], [0, 2], [1, 2], [0, 3]], false);
    // A neighbour's ages are too low by the time that they travel.
    (network.links[2].cuts, network.links[2].delay) = (1, SECOND / 5);
    network.run(60 * SECOND);
    // This author stays known after its only run is forgotten.
    network.machines[3].speaker.padding = 12_000;
    network.machines[3].speaker.backlog.push_back(1);
    network.run(SECOND);
    network.kill(3, false);
    let runs = 600;
    say_in_runs(&mut network, runs);
    let arrivals = |network: &Network| {
        let ledger = &network.machines[1].node.rooms.log().logged(&room()).expect("a member").order.ledger;
        assert!(ledger.len() < runs);
        ledger.counts.changes as usize
    };
    assert_eq!(arrivals(&network), runs + 1);
    network.links[2].cuts = 0;
    network.run(60 * SECOND);
    let by_numbers = arrivals(&network);
    let first = held(&network, 2)[..5].to_vec();
    offer(&mut network, 1, &first);
    assert_eq!([by_numbers, arrivals(&network)], [runs + 1; 2]);

    // The floors still hold when a disk appears that has none.
    let later = &network.machines[1].node.rooms.log().logged(&room()).expect("a member").order.ledger;
    let mut restored = Ledger::new();
    restored.append(later);
    let everything = &network.machines[2].node.rooms.log().logged(&room()).expect("a member").order.ledger;
    let oldest = everything.runs().min_by_key(|run| run.said).expect("a run");
    assert!(restored.get(oldest.id()).is_none() && restored.floor(oldest.id(), 0) > Steady::MIN);
}
