//! A member was away during a removal, and the removed member is the first to answer it.

use warren_net::internal::connections::table::PendingPeer;

use super::*;

const MOMENT: Duration = Duration::from_millis(1);

/// Bob is back, and Eve has just proven the old key to him.
struct Return {
    family: Family,
    proven: Instant,
}

impl Return {
    fn new() -> Self {
        let mut family = family();
        family.part(&[BOB, EVE]);
        family.remove(LAPTOP, EVE);
        family.settle();
        family.restore(BOB, &family.backup(BOB));
        let mut scene = Return { proven: family.now, family };
        scene.identify(EVE);
        assert!(!scene.may_send(Duration::ZERO));
        scene.answer(EVE, Duration::ZERO);
        scene
    }

    fn expect(&mut self, peer: PeerId, is_online: bool) {
        self.family.nodes[BOB].set_pending_peers(vec![PendingPeer { peer, is_online, hurried_at: None }]);
    }

    fn identify(&mut self, other: usize) {
        let peer = self.family.peer(other);
        self.family.nodes[BOB].set_pending_peers(Vec::new());
        self.family.nodes[BOB].on_peer(peer);
    }

    fn answer(&mut self, other: usize, after: Duration) {
        let [bob, other] = self.family.nodes.get_disjoint_mut([BOB, other]).expect("two nodes");
        assert!(bob.exchange_with(other, self.proven + after));
    }

    fn may_send(&mut self, after: Duration) -> bool {
        let time = self.family.time(BOB);
        self.family.nodes[BOB].poll(time, self.proven + after);
        self.family.nodes[BOB].is_confirmed(&room())
    }

    #[track_caller]
    fn assert_waits(mut self, time: Duration) {
        assert!(!self.may_send(time - MOMENT) && self.may_send(time));
    }
}

#[test]
fn nothing_is_sent_until_a_slow_member_or_keeper_has_brought_the_new_key() {
    for slow in [PI, KEEPER] {
        let (mut scene, late) = (Return::new(), limits::NOTICE_TIMEOUT / 2);
        scene.expect(scene.family.peer(slow), false);
        assert!(!scene.may_send(MOMENT));
        scene.expect(scene.family.peer(slow), true);
        assert!(!scene.may_send(late));
        scene.identify(slow);
        assert!(!scene.may_send(late));
        scene.answer(slow, late);
        assert_eq!(scene.family.nodes[BOB].topic(&room()), scene.family.nodes[LAPTOP].topic(&room()));
        assert!(scene.may_send(late));
    }
}

#[test]
fn a_member_that_is_offline_or_silent_holds_the_room_only_for_a_while() {
    let mut offline = Return::new();
    offline.expect(offline.family.peer(PI), false);
    offline.assert_waits(limits::NOTICE_SETTLE);

    let mut silent = Return::new();
    silent.identify(PI);
    silent.assert_waits(limits::NOTICE_TIMEOUT);
}

#[test]
fn a_dial_that_begins_late_gets_its_time_within_the_limit_of_the_whole_wait() {
    let half = limits::NOTICE_TIMEOUT / 2;
    for (delay, wait) in
        [(half, half + limits::NOTICE_SETTLE), (limits::NOTICE_TIMEOUT, limits::NOTICE_TIMEOUT)]
    {
        let mut scene = Return::new();
        let pending = PendingPeer {
            peer: scene.family.peer(PI),
            is_online: false,
            hurried_at: Some(scene.proven + delay),
        };
        scene.family.nodes[BOB].set_pending_peers(vec![pending]);
        scene.assert_waits(wait);
    }
}

#[test]
fn a_stranger_holds_the_room_only_briefly_and_only_once_it_is_asked() {
    let mut arriving = Return::new();
    arriving.expect(PeerId::random(), true);
    assert!(arriving.may_send(Duration::ZERO));

    let mut asked = Return::new();
    asked.family.nodes[BOB].on_peer(PeerId::random());
    asked.assert_waits(limits::NOTICE_SETTLE);
}
