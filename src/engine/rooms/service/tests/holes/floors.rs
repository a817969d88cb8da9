//! A small disk forgets runs, and their lines still do not come twice.

use std::time::Duration;

use super::super::network::{Network, held, offer, room};
use crate::base::{faults::Kind, files::TestDir, model::Timestamp};

const SECOND: Duration = Duration::from_secs(1);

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
        for _ in 0..runs {
            let author = &mut network.machines[0];
            // The next line begins a run.
            author.node.rooms.sending.simulated().2.get_mut(&room()).expect("a member").sealed =
                Timestamp::END;
            author.speaker.backlog.push_back(1);
            network.run(SECOND / 2);
        }
        network.run(10 * SECOND);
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
