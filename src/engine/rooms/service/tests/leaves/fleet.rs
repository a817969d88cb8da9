//! An owner, a hub and some leaves, each with a disk. The frames of the links pass at random times.

use std::{collections::BTreeSet, ops::Range, time::Duration};

use async_channel::Receiver;

use super::super::{
    clients::{Reader, SPEAKER},
    network::{Machine, Network, State, TICK, room},
};
use crate::{
    base::{
        files::TestDir,
        model::{Content, Data, Invitation, invitation::terms::Terms},
    },
    engine::{
        api::{Answer, Refusal, SendMode},
        leaves::{Hub, Leaf, LinkOutput, Links, Registry, Uplink},
        rooms::series::Value,
    },
};

pub(super) const OWNER: usize = 0;
pub(super) const HUB: usize = 1;
pub(super) const LEAVES: Range<usize> = 2..5;

/// So little that lines of an outage have to come from the disk.
const KEEP_BYTES: usize = 64 << 10;

pub(super) struct Fleet {
    pub(super) network: Network,
    pub(super) hub: Hub,
    /// For each machine.
    pub(super) ends: Vec<End>,
    pub(super) sources: Vec<Source>,
}

pub(super) struct End {
    pub(super) links: Links,
    leaf: Leaf,
    /// What a leaf and its hub send to each other.
    stream: Option<[LinkOutput; 2]>,
    pub(super) is_cut: bool,
    /// The stream stays open, but its frames wait.
    pub(super) is_stalled: bool,
}

/// Numbered lines of one machine under one subject. Readers take the source's position for their author.
pub(super) struct Source {
    pub(super) at: usize,
    pub(super) subject: String,
    /// For each line so far.
    answers: Vec<Receiver<Result<Answer, Refusal>>>,
}

impl Fleet {
    /// All leaves are enrolled. A machine's nickname is `n` and its position.
    pub(super) fn new(subjects: impl Iterator<Item = (usize, String)>) -> Self {
        let mut network = Network::new(&[KEEP_BYTES; 2], &[[OWNER, HUB]], true);
        for at in LEAVES {
            network.machines.push(Machine::new(KEEP_BYTES, network.now));
            network.machines[at].node.in_rooms(|rooms, cx| rooms.found(&room(), cx)).expect("a room");
        }
        let end = |Machine { node, .. }: &Machine| End {
            links: Links::new(&node.faults, node.now),
            leaf: Leaf::new(Uplink::default(), &node.faults, node.now),
            stream: None,
            is_cut: false,
            is_stalled: false,
        };
        let ends = network.machines.iter().map(end).collect();
        let sources = subjects.map(|(at, subject)| Source { at, subject, answers: Vec::new() }).collect();
        let mut fleet = Fleet {
            network,
            hub: Hub::new(Registry::default(), &crate::net::fuzzing::key(1)),
            ends,
            sources,
        };
        for at in 0..LEAVES.end {
            fleet.network.kill(at, false);
            let machine = &mut fleet.network.machines[at];
            (machine.disk, machine.follower) = (Some(TestDir::new()), Reader::of_all());
            fleet.start(at);
        }
        let (hub, group) = (&fleet.network.machines[HUB], "sensor".parse().expect("a name"));
        let secret = fleet.hub.invite(&room(), group, Terms::default(), &hub.node.rooms).ok();
        let invitation = Invitation { room: room(), addrs: Vec::new(), secret };
        for End { leaf, links, .. } in &mut fleet.ends[LEAVES] {
            leaf.set_hub(hub.id, invitation.clone(), links, hub.node.now);
        }
        fleet.run(Duration::from_secs(30), 0.0);
        assert_eq!(fleet.ends[HUB].links.count(), LEAVES.len());
        fleet
    }

    pub(super) fn is_running(&self, at: usize) -> bool {
        self.network.machines[at].state == State::Running
    }

    /// Cuts the power. Half of the cuts come between a commit and the node's next step.
    pub(super) fn kill(&mut self, at: usize) {
        let (node, now) = (&mut self.network.machines[at].node, self.network.now);
        if fastrand::bool() {
            node.in_rooms(|rooms, cx| rooms.poll(&[], now, cx));
            node.rooms.shared.log.finish_disk(now);
        }
        self.ends[at].links = Links::new(&node.faults, now);
        self.network.kill(at, fastrand::bool());
    }

    pub(super) fn start(&mut self, at: usize) {
        self.network.start(at);
        self.network.machines[at].node.rooms.set_nick(format!("n{at}").parse().expect("a nickname"));
    }

    /// `rate`: lines a second of each source.
    pub(super) fn run(&mut self, time: Duration, rate: f64) {
        for _ in 0..time.as_millis() / TICK.as_millis() {
            self.network.tick();
            for source in 0..self.sources.len() {
                if fastrand::f64() < rate * TICK.as_secs_f64() {
                    self.say(source);
                }
            }
            LEAVES.for_each(|at| self.carry(at));
            (HUB..LEAVES.end).for_each(|at| self.poll(at));
        }
    }

    /// Publishes one message as an MQTT client does, and waits until the node has it.
    pub(super) fn publish(&mut self, at: usize, value: Value<'_>, is_retained: bool) {
        let mut data = Data::new(value.subject.parse().expect("a subject"), value.bytes.into(), is_retained);
        data.series = value.unnumbered_series();
        let (asker, answer) = async_channel::bounded(1);
        let mode = SendMode { is_queued: true, ..SendMode::default() };
        while self.network.machines[at].node.rooms.is_blocked() {
            self.run(TICK, 0.0);
        }
        self.network.machines[at].node.in_rooms(|rooms, cx| {
            rooms.send_lines(None, vec![(Content::Data(data), Some(asker))], mode, (SPEAKER, None), cx)
        });
        for _ in 0..100 {
            if let Ok(result) = answer.try_recv() {
                return assert!(result.is_ok(), "{result:?}");
            }
            self.run(TICK, 0.0);
        }
        panic!("the node {at} does not take '{}'", value.subject);
    }

    fn say(&mut self, number: usize) {
        let Source { at, subject, answers } = &mut self.sources[number];
        let Machine { node, state, .. } = &mut self.network.machines[*at];
        if *state != State::Running || node.rooms.is_blocked() {
            return;
        }
        let text =
            format!("{number} {} {}", answers.len(), "x".repeat([0, 0, 0, 3000][fastrand::usize(..4)]));
        let content = Content::Data(Data::new(subject.parse().expect("a subject"), text.into(), false));
        let ((asker, answer), mode) =
            (async_channel::bounded(1), SendMode { is_queued: true, ..SendMode::default() });
        node.in_rooms(|rooms, cx| {
            rooms.send_lines(None, vec![(content, Some(asker))], mode, (SPEAKER, None), cx)
        });
        answers.push(answer);
    }

    fn poll(&mut self, at: usize) {
        let (End { links, leaf, .. }, now) = (&mut self.ends[at], self.network.now);
        if let Machine { node, state: State::Running, .. } = &mut self.network.machines[at] {
            node.in_rooms(|rooms, _| {
                links.poll(&mut rooms.bridge().expect("leaves"), now);
                leaf.poll(rooms, links, now);
            });
        }
    }

    /// Has a leaf call, or moves some frames of its stream. Only the leaf notices that a stream has broken.
    fn carry(&mut self, at: usize) {
        let is_up = !self.ends[at].is_cut && self.is_running(at) && self.is_running(HUB);
        let Some(stream) = self.ends[at].stream.take() else {
            self.ends[at].stream = is_up.then(|| self.call(at)).flatten();
            return;
        };
        let is_up = is_up && stream.iter().all(|output| !output.frames.is_closed());
        for (side, from, to) in [(0, at, HUB), (1, HUB, at)] {
            let frame = (is_up && !self.ends[at].is_stalled && fastrand::u8(..4) == 0)
                .then(|| stream[side].frames.try_recv().ok())
                .flatten();
            if frame.is_some() || !is_up && to == at {
                let (peer, frame) = (self.network.machines[from].id, frame.map(|frame| (*frame, Vec::new())));
                let bridge = &mut self.network.machines[to].node.rooms.bridge().expect("leaves");
                self.ends[to].links.on_frame(peer, stream[1 - side].number, frame, bridge);
            }
        }
        self.ends[at].stream = is_up.then_some(stream);
    }

    fn call(&mut self, at: usize) -> Option<[LinkOutput; 2]> {
        let [hub, board] = self.network.machines.get_disjoint_mut([HUB, at]).expect("two machines");
        let [of_hub, End { leaf, links, .. }] = self.ends.get_disjoint_mut([HUB, at]).expect("two ends");
        let greeting = leaf.call(&mut board.node.rooms, links, self.network.now)?;
        let (answer, down) = self
            .hub
            .on_call(board.id, &greeting, &mut hub.node.rooms, &mut of_hub.links)
            .ok()
            .flatten()
            .unzip();
        Some([
            leaf.on_answer(hub.id, answer.as_ref(), &mut board.node.rooms, links, self.network.now)?,
            down?,
        ])
    }
}

impl Source {
    pub(super) fn said(&self) -> usize {
        self.answers.len()
    }

    /// The lines that the node has acknowledged since the last call.
    pub(super) fn take_accepted(&self) -> BTreeSet<usize> {
        (0..self.said()).filter(|index| matches!(self.answers[*index].try_recv(), Ok(Ok(_)))).collect()
    }

    /// Whether a machine may read its lines.
    pub(super) fn is_for(&self, at: usize) -> bool {
        !LEAVES.contains(&at)
            || self.at == at
            || ["all/c", &format!("to/n{at}/c")].contains(&self.subject.as_str())
    }
}
