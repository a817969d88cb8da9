//! Owners that change a private room while they are apart, with lines on both sides.

use std::time::Duration;

use super::network::{Network, room};
use crate::base::model::Role;

const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn owners_that_were_apart_lose_none_of_each_others_lines_and_the_removed_get_none() {
    for (seed, removes_owner) in [(1, false), (2, false), (3, true)] {
        fastrand::seed(seed);
        // Owner 0 is with member 2, and owner 1 with member 3. Each of them removes 4.
        let mut network = Network::new(&[1 << 20; 5], &[[2, 3], [0, 2], [1, 3], [0, 4]], true);
        let secret =
            network.machines[0].node.in_rooms(|rooms, cx| rooms.invite_to(&room(), Some(Role::Owner), cx));
        let secret = secret.expect("an owner").expect("private");
        for at in [1].into_iter().chain(removes_owner.then_some(4)) {
            network.machines[at]
                .node
                .in_rooms(|rooms, cx| rooms.accept_secret(&room(), &secret, cx))
                .expect("new");
        }
        network.run(MINUTE / 2);
        network.links[0].cuts = 1;
        network.run(2 * MINUTE);
        let removed = network.machines[4].id;
        for owner in [0, 1] {
            network.machines[owner]
                .node
                .in_rooms(|rooms, _| rooms.edit_rosters().expel(&room(), &removed))
                .expect("an owner");
        }
        // Once apart, and once together.
        for _ in 0..2 {
            network.run(MINUTE / 4);
            network.machines[..4].iter_mut().for_each(|machine| machine.speaker.backlog.extend([1; 3]));
            network.run(MINUTE / 4);
            network.links[0].cuts = 0;
            network.run(MINUTE / 2);
        }
        for (at, machine) in network.machines.iter().enumerate() {
            for author in 0..4 {
                let expected = Vec::from_iter(if at == 4 { 0..0 } else { 0..6 });
                assert_eq!(machine.follower.lines_of(author), expected, "seed {seed}: {at} of {author}");
            }
        }
    }
}
