//! A client that sends numbered chat messages, so that a test can tell which ones a reader has got.

use warren_sim::{Event, Follower, MachineId, Request, World, serde_json::json};

use crate::room::{Member, ROOM};

/// Sends the messages 0, 1, 2 and so on, across restarts of its node.
pub(crate) struct Counter {
    machine: MachineId,
    /// The bytes that follow the number in each message.
    padding: usize,
    next: usize,
}

impl Counter {
    pub(crate) fn new(member: &Member, padding: usize) -> Self {
        Counter { machine: member.machine, padding, next: 0 }
    }

    /// Sends messages, and waits until the node has accepted all of them.
    #[track_caller]
    pub(crate) fn send(&mut self, world: &mut World, count: usize) {
        for request in self.submit(world, count) {
            let answer = world.wait_for_answer(request);
            assert!(answer.is("ok"), "{answer}");
        }
    }

    /// Gives the node messages to send, without waiting.
    pub(crate) fn submit(&mut self, world: &mut World, count: usize) -> Vec<Request> {
        let numbers = self.next..self.next + count;
        self.next = numbers.end;
        let padding = "x".repeat(self.padding);
        let command = |number| json!({"cmd": "send", "room": ROOM, "text": format!("{number} {padding}"), "queue": true});
        numbers.map(|number| world.submit(self.machine, command(number))).collect()
    }
}

/// Returns the number of a [`Counter`]'s message, or `None` for any other event.
pub(crate) fn number_of(event: &Event) -> Option<usize> {
    event.text("text").split(' ').next()?.parse().ok()
}

/// Returns the numbers that a follower has read.
pub(crate) fn numbers_read(world: &World, follower: &Follower) -> Vec<usize> {
    follower.events(world).filter_map(number_of).collect()
}

/// Asserts that a follower has read exactly the messages before `end`, in order and without a gap.
#[track_caller]
pub(crate) fn assert_has_all(world: &World, follower: &Follower, end: usize) {
    assert_eq!(numbers_read(world, follower), Vec::from_iter(0..end));
    let gaps = follower.gaps(world);
    assert!(gaps.is_empty(), "{gaps:?}");
    assert!(follower.events(world).all(|event| !event.flag("unordered")));
}
