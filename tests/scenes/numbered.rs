//! An author of numbered messages, what a follower reads of them, and the faults that come between the two.

use std::{ops::Range, time::Duration};

use warren_sim::{
    Event, Follower, MachineId, Request, World,
    serde_json::{Value, json},
};

use crate::room::{Member, ROOM};

/// The options for a node that is connected only to those members that the test chooses.
pub(crate) const DIRECT: &[&str] = &["--no-discovery", "--no-relaying"];

/// Publishes messages that begin with their index, through all runs of its node.
pub(crate) struct Author {
    pub(crate) machine: MachineId,
    /// The number of messages so far.
    pub(crate) count: usize,
    /// Bytes that fill up each message.
    pub(crate) padding: usize,
    /// The subject of its messages. Without one they are chat.
    subject: Option<&'static str>,
}

/// One event that a follower has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Read {
    Line(usize),
    Unordered(usize),
    Gap(usize),
    UnknownGap,
}

impl Author {
    pub(crate) fn new(member: &Member, padding: usize) -> Self {
        Author { machine: member.machine, count: 0, padding, subject: Some("log") }
    }

    pub(crate) fn in_chat(member: &Member, padding: usize) -> Self {
        Author { subject: None, ..Author::new(member, padding) }
    }

    /// Returns the command that queues the next message.
    pub(crate) fn next_command(&mut self) -> Value {
        let text = format!("{} {}", self.count, "x".repeat(self.padding));
        self.count += 1;
        let mut command = json!({"cmd": "send", "room": ROOM, "text": text, "queue": true});
        if let Some(subject) = self.subject {
            command["subject"] = subject.into();
        }
        command
    }

    pub(crate) fn publish(&mut self, world: &mut World, count: usize) {
        for _ in 0..count {
            world.ok(self.machine, self.next_command());
        }
    }

    /// Gives the node all messages at once, and waits until it has accepted them.
    #[track_caller]
    pub(crate) fn publish_burst(&mut self, world: &mut World, count: usize) {
        for request in self.submit(world, count) {
            let answer = world.wait_for_answer(request);
            assert!(answer.is("ok"), "{answer}");
        }
    }

    /// Gives the node messages to publish, without waiting.
    pub(crate) fn submit(&mut self, world: &mut World, count: usize) -> Vec<Request> {
        (0..count).map(|_| world.submit(self.machine, self.next_command())).collect()
    }

    /// Returns all that a follower has read, in a room where nobody else publishes.
    #[track_caller]
    pub(crate) fn read_by(&self, world: &World, follower: &Follower) -> Vec<Read> {
        let read = self.share_of(world, follower);
        assert_eq!(read.len(), follower.events(world).count(), "there are events of another author");
        read
    }

    /// Returns the messages and gaps of this author that a follower has read.
    pub(crate) fn share_of(&self, world: &World, follower: &Follower) -> Vec<Read> {
        let author = world.peer_id(self.machine);
        follower.events(world).filter(|event| event.text("peerId") == author).map(Read::of).collect()
    }

    /// Waits until a follower has read the latest message, and returns all that it has read of this author.
    #[track_caller]
    pub(crate) fn wait_for_reader(&self, world: &mut World, follower: &Follower) -> Vec<Read> {
        let latest = self.count - 1;
        world.poll_until(&format!("message {latest} is read"), |world| {
            indices(&self.share_of(world, follower)).contains(&latest)
        });
        self.share_of(world, follower)
    }
}

impl Read {
    pub(crate) fn of(event: &Event) -> Self {
        if event.is("gap") {
            let count = event["count"].as_u64().expect("a gap has a count") as usize;
            return if event.flag("unknown") { Read::UnknownGap } else { Read::Gap(count) };
        }
        let index = number_of(event).expect("a message begins with its index");
        if event.flag("unordered") { Read::Unordered(index) } else { Read::Line(index) }
    }
}

/// Returns the number of an [`Author`]'s message, or `None` for any other event.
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

/// Returns these messages as a follower reads them if they come in order.
pub(crate) fn lines(indices: Range<usize>) -> Vec<Read> {
    indices.map(Read::Line).collect()
}

/// Returns the indices of the messages that were read, whether in order or not.
pub(crate) fn indices(read: &[Read]) -> Vec<usize> {
    let index = |read: &Read| match *read {
        Read::Line(index) | Read::Unordered(index) => Some(index),
        Read::Gap(_) | Read::UnknownGap => None,
    };
    read.iter().filter_map(index).collect()
}

pub(crate) fn gaps(read: &[Read]) -> Vec<Read> {
    read.iter().copied().filter(|read| matches!(read, Read::Gap(_) | Read::UnknownGap)).collect()
}

/// Starts a follower with these fields of `follow` beside the room. Without `since`, it wants no earlier messages.
pub(crate) fn follow_with(world: &mut World, member: &Member, mut fields: Value) -> Follower {
    fields["room"] = ROOM.into();
    let mut follower = Follower::new(member.machine, fields);
    follower.resume(world);
    follower
}

/// Returns the number of messages in a node's history.
pub(crate) fn stored(world: &mut World, member: &Member) -> usize {
    let status = world.ok(member.machine, json!({"cmd": "status"}));
    let history = status.list("histories").iter().find(|history| history["room"] == ROOM);
    history.and_then(|history| history["messages"].as_u64()).unwrap_or(0) as usize
}

#[track_caller]
pub(crate) fn wait_until_stored(world: &mut World, member: &Member, count: usize) {
    let what = format!("{} has {count} messages", world.name(member.machine));
    world.poll_until(&what, |world| stored(world, member) == count);
}

pub(crate) fn has_fault(world: &mut World, member: &Member, kind: &str) -> bool {
    let status = world.ok(member.machine, json!({"cmd": "status"}));
    status.list("faults").iter().any(|fault| fault["kind"] == kind)
}

/// Kills a node, and lets its peers notice that.
pub(crate) fn kill(world: &mut World, member: &Member) {
    world.kill(member.machine);
    world.run_for(Duration::from_millis(100));
}

pub(crate) fn restart(world: &mut World, member: &Member) {
    world.stop(member.machine);
    member.start(world);
}

/// Cuts the link between two running nodes, and waits until both have closed their connections.
pub(crate) fn separate(world: &mut World, one: &Member, other: &Member) {
    world.cut(one.machine, other.machine);
    for (member, peer) in [(one, other), (other, one)] {
        world.ok(member.machine, json!({"cmd": "disconnect", "peerId": world.peer_id(peer.machine)}));
    }
    wait_until_apart(world, one, other);
}

/// Cuts the link between two running nodes, and waits until both have noticed that by themselves.
pub(crate) fn link_down(world: &mut World, one: &Member, other: &Member) {
    world.cut(one.machine, other.machine);
    wait_until_apart(world, one, other);
}

fn wait_until_apart(world: &mut World, one: &Member, other: &Member) {
    world.poll_until("the nodes are apart", |world| {
        !is_connected(world, one, other) && !is_connected(world, other, one)
    });
}

/// Restores the link between two running nodes, and connects them without waiting for their next dials.
pub(crate) fn meet(world: &mut World, one: &Member, other: &Member) {
    world.reconnect(one.machine, other.machine);
    let mut next_dial = world.now();
    world.poll_until("the nodes are connected", |world| {
        if is_connected(world, one, other) {
            return true;
        }
        // A dial fails if it crosses one of the other node.
        if world.now() >= next_dial {
            world.ok(one.machine, json!({"cmd": "connect", "addr": world.address(other.machine)}));
            next_dial = world.now() + Duration::from_secs(2);
        }
        false
    });
}

fn is_connected(world: &mut World, member: &Member, other: &Member) -> bool {
    let answer = world.ok(member.machine, json!({"cmd": "peers"}));
    answer.list("peers").iter().any(|peer| peer["peerId"] == world.peer_id(other.machine))
}
