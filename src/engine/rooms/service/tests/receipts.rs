//! A line leaves the outbox only if a member has it, however many holes that member has.

mod commits;

use std::{sync::Arc, time::Duration};

use libp2p::PeerId;

use super::{
    clients::SPEAKER,
    network::{Network, held, offer, room},
};
use crate::{
    base::{files::TestDir, model::Content},
    engine::{
        api::{Answer, SendMode},
        rooms::{
            history::{
                link::{Errand, Need},
                numbers,
            },
            limits,
        },
    },
};

const SECOND: Duration = Duration::from_secs(1);
const LINES: usize = 61;

/// Member 0 has sent lines into a dead link, and member 1 has got the even ones. Also returns all of them.
fn with_holes() -> (Network, Vec<Arc<[u8]>>) {
    fastrand::seed(1);
    let mut network = Network::new(&[1 << 20; 2], &[[0, 1]], false);
    network.machines[1].disk = Some(TestDir::new());
    network.kill(1, false);
    network.start(1);
    network.run(10 * SECOND);
    network.links[0].cuts = 1;
    let line = |index| (Content::Text(format!("0 {index}")), Some(async_channel::bounded(1).0));
    let (lines, mode) = ((0..LINES).map(line).collect(), SendMode { is_kept: true, ..SendMode::default() });
    network.machines[0].node.in_rooms(|rooms, cx| rooms.send_lines(None, lines, mode, (SPEAKER, None), cx));
    network.run(SECOND);
    let all = held(&network, 0);
    assert_eq!(all.len(), LINES);
    offer(&mut network, 1, &Vec::from_iter(all.iter().step_by(2).cloned()));
    (network, all)
}

/// The author reads the runs that member 1 lists to a peer. Returns the lines that leave its outbox.
fn confirmed(network: &mut Network, peer: PeerId) -> Vec<usize> {
    let (answer, mut supply) = futures::channel::oneshot::channel();
    let need = Need::Runs(numbers::encode_request(Default::default(), i64::MIN, 0));
    network.machines[1]
        .node
        .in_rooms(|rooms, _| rooms.on_errand(Errand { room: room(), peer, need, answer }));
    network.run(SECOND);
    let (member, author) = (network.machines[1].id, &mut network.machines[0].node.rooms);
    author.sending.note_listed(
        &room(),
        &member,
        &supply.try_recv().ok().flatten().expect("runs").bytes,
        &author.shared,
    );
    let Answer::Outbox(waiting) = author.list_outbox() else { panic!("no outbox") };
    (0..LINES)
        .filter(|index| waiting.iter().all(|line| line.content.text().0 != format!("0 {index}")))
        .collect()
}

#[test]
fn holes_that_a_list_has_closed_are_no_receipts() {
    // 0.4 gives the author the same list as any other peer.
    assert_eq!(confirmed(&mut with_holes().0, PeerId::random()), Vec::from_iter((32..LINES).step_by(2)));
}

#[test]
fn holes_that_a_ledger_has_closed_are_no_receipts_when_the_others_are_filled() {
    let (mut network, all) = with_holes();
    network.run(limits::ORDER_PATIENCE_MOST + 60 * SECOND);
    offer(&mut network, 1, &all[30..]);
    network.run(2 * SECOND);
    network.kill(1, false);
    network.start(1);
    let author = network.machines[0].id;
    assert_eq!(confirmed(&mut network, author), Vec::from_iter(30..LINES));
}
