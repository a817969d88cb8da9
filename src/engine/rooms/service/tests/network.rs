//! Machines, and the links between them. Time is virtual, and all chance comes from the thread's `fastrand`.

use std::{
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use libp2p::{PeerId, identity::Keypair, swarm::ConnectionId};

use super::{
    clients::{Reader, Speaker},
    gaps::Gaps,
    node::{Node, Socket},
    pipe::{Shared, Stream},
};
use crate::{
    base::{files::TestDir, model::Room, random},
    engine::rooms::{clock::PersistentClock, limits},
    net::{gossip::limits::DEAD_LINK, limits::YAMUX_WINDOW, transport::limits::TCP_UNACKED},
};

/// 2090: a node's clock does not go back behind the real time at which it was made.
pub(super) const EPOCH_MS: u64 = 3_786_912_000_000;

pub(super) const TICK: Duration = Duration::from_millis(20);

/// Bytes a second of a link that is not slow.
pub(super) const FAST: usize = 10_000_000;

/// A short queue, so that a plain reader often has to read on in the history.
const LISTENER_BYTES: usize = 48 << 10;

pub(super) struct Network {
    began: Instant,
    pub(super) now: Instant,
    pub(super) machines: Vec<Machine>,
    pub(super) links: Vec<Link>,
    connections: Vec<Connection>,
    /// The number of connections so far.
    count: usize,
    /// Bytes that a stream takes while they are not read.
    pub(super) window: usize,
    pub(super) gaps: Gaps,
}

pub(super) struct Machine {
    pub(super) key: Keypair,
    pub(super) id: PeerId,
    keep_bytes: usize,
    /// How far its clock is ahead.
    pub(super) skew: Duration,
    /// Its system clock shows 1970.
    pub(super) has_lost_time: bool,
    /// Seconds by which it is wrong beyond that.
    pub(super) error: i64,
    /// Its next start goes on from the bound that its clock has persisted.
    pub(super) has_clock_file: bool,
    /// After its end it stays here, for what a state directory would keep.
    pub(super) node: Node,
    /// For the history of its next start.
    pub(super) disk: Option<TestDir>,
    /// The bound of the history there, unless it is the default.
    pub(super) disk_bytes: Option<u64>,
    /// A copy of that disk.
    backup: Option<TestDir>,
    pub(super) state: State,
    /// Counts the starts.
    pub(super) run: usize,
    /// The runs of which it cannot know how many lines they had: it has crashed without a disk, or was restored since.
    pub(super) crashes: Vec<usize>,
    pub(super) speaker: Speaker,
    pub(super) follower: Reader,
    /// The plain reader of the current run.
    pub(super) listener: Reader,
    /// How many lines the follower and the listener read in a tick.
    pub(super) paces: [usize; 2],
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Running,
    Paused,
    Ended,
}

/// Two machines that dial each other.
pub(super) struct Link {
    pub(super) ends: [usize; 2],
    pub(super) delay: Duration,
    /// Bytes a second in each direction.
    pub(super) rate: usize,
    /// How many faults cut it.
    pub(super) cuts: usize,
    /// When a dial succeeds.
    pub(super) dial: Option<Instant>,
}

struct Connection {
    id: ConnectionId,
    link: usize,
    /// Towards either end. The first is that of gossipsub.
    pipes: [Vec<Shared>; 2],
    /// Streams that either end has yet to accept.
    opened: [Vec<Stream>; 2],
    is_open: [bool; 2],
    /// When either end gives up, unless it hears from the other one.
    deadlines: [Option<Instant>; 2],
}

pub(super) fn room() -> Room {
    "den".parse().expect("a name")
}

impl Network {
    /// Members of a room with their budgets, which have had some seconds to meet.
    pub(super) fn new(budgets: &[usize], links: &[[usize; 2]], is_private: bool) -> Self {
        random::seed(fastrand::get_seed());
        let now = Instant::now() + Duration::from_secs(3600);
        let machines = budgets.iter().map(|keep_bytes| Machine::new(*keep_bytes, now)).collect();
        let link = |ends: &[usize; 2]| Link {
            ends: *ends,
            delay: TICK * fastrand::u32(1..6),
            rate: FAST,
            cuts: 0,
            dial: None,
        };
        let (links, window) = (links.iter().map(link).collect(), YAMUX_WINDOW as usize);
        let mut network = Network {
            began: now,
            now,
            machines,
            links,
            connections: Vec::new(),
            count: 0,
            window,
            gaps: Gaps::default(),
        };
        for at in 0..budgets.len() {
            if is_private && at > 0 {
                network.invite(at);
            } else if is_private {
                network.invitation();
            }
            network.machines[at].join();
        }
        network.run(Duration::from_secs(if is_private { 30 } else { 8 }));
        network
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.now - self.began
    }

    pub(super) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.tick();
        }
    }

    pub(super) fn tick(&mut self) {
        self.now += TICK;
        let (elapsed, now) = (self.elapsed(), self.now);
        for machine in &mut self.machines {
            machine.node.set_clocks(machine.wall(elapsed), now);
        }
        let mut connections = std::mem::take(&mut self.connections);
        for connection in &mut connections {
            for end in [0, 1] {
                self.carry(connection, end);
                self.watch(connection, end);
            }
        }
        connections.retain(|connection| connection.is_open != [false; 2]);
        self.connections = connections;
        (0..self.links.len()).for_each(|link| self.dial(link));
        let mut is_active = false;
        for (at, machine) in self.machines.iter_mut().enumerate() {
            is_active |= machine.state == State::Running && machine.work(at);
        }
        self.gaps.on_tick(&mut self.machines, &self.links, now);
        if is_active {
            self.exchange_notices();
            self.answer_inquiries();
        }
    }

    pub(super) fn pause(&mut self, at: usize) {
        self.machines[at].state = State::Paused;
    }

    /// `has_slept`: the node notices that time has passed.
    pub(super) fn resume(&mut self, at: usize, has_slept: bool) {
        let (machine, now) = (&mut self.machines[at], self.now);
        machine.state = State::Running;
        if has_slept {
            machine.node.in_rooms(|rooms, _| rooms.on_wake(now));
        }
    }

    /// The node says goodbye. It is to be killed a moment later.
    pub(super) fn say_goodbye(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        machine.speaker.backlog.clear();
        machine.node.in_rooms(|rooms, cx| rooms.end(cx));
        smol::future::block_on(machine.node.rooms.shared.log.save_history(&machine.node.rooms.shared.clocks));
    }

    /// `is_silent`: the whole machine is gone, so no peer is told that its connection has ended.
    pub(super) fn kill(&mut self, at: usize, is_silent: bool) {
        let machine = &mut self.machines[at];
        machine.state = State::Ended;
        machine.speaker.is_answered(machine.run);
        if machine.disk.is_none()
            && machine.node.rooms.log().logged(&room()).is_some_and(|state| !state.is_ending)
        {
            machine.crashes.push(machine.run);
        }
        for connection in &mut self.connections {
            let link = &self.links[connection.link];
            let Some(end) = link.ends.iter().position(|other| *other == at) else { continue };
            connection.is_open[end] = false;
            if !is_silent && link.cuts == 0 {
                connection.deadlines[1 - end] = Some(self.now + link.delay + TICK);
            }
        }
    }

    /// The node starts again with its key and its private rooms, and with its history if it has a disk.
    pub(super) fn start(&mut self, at: usize) {
        self.boot(at);
        self.machines[at].join();
    }

    /// The same for a node that has lost the file of its clock.
    pub(super) fn start_without_clock(&mut self, at: usize) {
        self.boot(at);
        let (elapsed, machine) = (self.elapsed(), &mut self.machines[at]);
        *machine.node.rooms.clocks_mut().hybrid_mut() =
            PersistentClock::after(None, machine.wall(elapsed), self.now);
        machine.node.rooms.begin();
        machine.join();
    }

    fn boot(&mut self, at: usize) {
        let (elapsed, machine) = (self.elapsed(), &mut self.machines[at]);
        machine.node.rooms.close();
        let disk = machine.disk.as_ref().map(|dir| dir.0.as_path());
        let node = Node::new(
            &machine.key,
            (machine.keep_bytes, disk, machine.disk_bytes),
            machine.wall(elapsed),
            self.now,
        );
        let mut former = std::mem::replace(&mut machine.node, node);
        let (wall, rooms) = (machine.wall(elapsed), &mut machine.node.rooms);
        if machine.has_clock_file {
            *rooms.clocks_mut().hybrid_mut() =
                PersistentClock::after(Some(former.rooms.clocks().hybrid()), wall, self.now);
            rooms.begin();
        } else {
            rooms
                .clocks_mut()
                .hybrid_mut()
                .follow(former.rooms.clocks_mut().hybrid_mut().time().ahead(limits::CLOCK_LEADS[0]));
        }
        *rooms.sending.simulated().0 = crate::engine::rooms::endings::Endings::decode(
            Default::default(),
            &former.rooms.sending.simulated().0.saved,
            rooms.clocks().steady(),
        );
        rooms
            .sending
            .simulated()
            .0
            .on_history_opened(rooms.shared.log.is_cut(), rooms.shared.clocks.steady());
        former.sockets.iter().for_each(|socket| {
            former.rooms.membership_mut().privacy_mut().keys.on_disconnected(&socket.peer)
        });
        former.rooms.membership_mut().privacy_mut().keys.on_left(&room());
        std::mem::swap(
            &mut rooms.membership_mut().privacy_mut().keys,
            &mut former.rooms.membership_mut().privacy_mut().keys,
        );
        (machine.state, machine.run) = (State::Running, machine.run + 1);
        for link in self.links.iter_mut().filter(|link| link.ends.contains(&at)) {
            link.dial = Some(self.now + link.delay * 3);
        }
    }

    /// The same, but its follower is not back yet.
    pub(super) fn start_unread(&mut self, at: usize) {
        self.boot(at);
        self.machines[at].node.in_rooms(|rooms, cx| rooms.join_room(room(), cx)).expect("a room");
    }

    fn invitation(&mut self) -> crate::base::model::Secret {
        let role = Some(crate::base::model::Role::Member);
        let secret = self.machines[0].node.in_rooms(|rooms, cx| rooms.invite_to(&room(), role, cx));
        secret.expect("it is the owner").expect("a private room")
    }

    fn invite(&mut self, at: usize) {
        let secret = self.invitation();
        let joined = self.machines[at].node.in_rooms(|rooms, cx| rooms.accept_secret(&room(), &secret, cx));
        joined.expect("a new invitation");
    }

    /// Notices of private rooms take no time.
    fn exchange_notices(&mut self) {
        #[cfg(feature = "private")]
        for connection in self.connections.iter().filter(|connection| connection.is_open == [true; 2]) {
            let link = &self.links[connection.link];
            let [one, other] = self.machines.get_disjoint_mut(link.ends).expect("two machines");
            if link.cuts == 0
                && [one.state, other.state] == [State::Running; 2]
                && one
                    .node
                    .rooms
                    .membership_mut()
                    .privacy_mut()
                    .keys
                    .exchange_with(&mut other.node.rooms.membership_mut().privacy_mut().keys, self.now)
            {
                one.node.in_rooms(|_, _| ());
                other.node.in_rooms(|_, _| ());
            }
        }
    }

    /// Moves bytes towards one end. Streams share the link evenly.
    fn carry(&mut self, connection: &mut Connection, to: usize) {
        let link = &self.links[connection.link];
        let sender = &mut self.machines[link.ends[1 - to]];
        let (is_sending, peer) = (sender.state == State::Running && connection.is_open[1 - to], sender.id);
        for socket in sender.node.sockets.iter_mut().filter(|socket| socket.id == connection.id) {
            while let Some(stream) = socket.opened.pop() {
                connection.pipes[to].push(stream.input.clone());
                connection.pipes[1 - to].push(stream.output.clone());
                connection.opened[to].push(stream);
            }
        }
        let pipes = &mut connection.pipes[to];
        // Without another owner a pipe has lost both of its ends.
        pipes.retain(|pipe| Rc::strong_count(pipe) > 1);
        let senders = pipes.iter().filter(|pipe| pipe.borrow().wants_to_send(self.window)).count();
        for pipe in pipes {
            let mut pipe = pipe.borrow_mut();
            if is_sending && pipe.wants_to_send(self.window) {
                let share = link.rate * TICK.as_millis() as usize / 1000 / senders;
                pipe.send(share, self.window, self.now + link.delay);
            }
            if link.cuts == 0 {
                pipe.arrive(self.now);
            }
        }
        let receiver = &mut self.machines[link.ends[to]];
        if receiver.state == State::Running && connection.is_open[to] {
            for stream in connection.opened[to].extract_if(.., |stream| stream.input.borrow().has_input()) {
                receiver.node.on_stream(connection.id, peer, stream);
            }
        }
    }

    /// One end closes a connection from which it has heard nothing for long.
    fn watch(&mut self, connection: &mut Connection, end: usize) {
        let link = &self.links[connection.link];
        let is_answered = self.machines[link.ends[1 - end]].state == State::Running;
        let (machine, deadline) = (&mut self.machines[link.ends[end]], &mut connection.deadlines[end]);
        if !connection.is_open[end] || machine.state != State::Running {
            return;
        }
        if link.cuts == 0 && is_answered && connection.is_open[1 - end] {
            *deadline = None;
        } else if self.now >= *deadline.get_or_insert_with(|| self.now + between(TCP_UNACKED, DEAD_LINK)) {
            connection.is_open[end] = false;
            machine.node.on_closed(connection.id);
        }
    }

    /// Connects the ends of a link. One of them may not have noticed yet that an older connection has ended.
    fn dial(&mut self, at: usize) {
        let link = &mut self.links[at];
        let [one, other] = self.machines.get_disjoint_mut(link.ends).expect("two machines");
        let is_there = |connection: &Connection| connection.link == at && connection.is_open == [true; 2];
        if link.cuts > 0
            || [one.state, other.state] != [State::Running; 2]
            || self.connections.iter().any(is_there)
        {
            link.dial = None;
            return;
        }
        if self.now < *link.dial.get_or_insert_with(|| self.now + between(TICK, Duration::from_secs(3))) {
            return;
        }
        self.count += 1;
        let (id, pipes) = (ConnectionId::new_unchecked(self.count), [Shared::default(), Shared::default()]);
        let socket = |peer, end: usize| {
            let (input, output) = (pipes[end].clone(), pipes[1 - end].clone());
            Socket { id, peer, input, output, is_read: true, opened: Vec::new() }
        };
        one.node.on_connected(socket(other.id, 0), true, &other.node.program);
        other.node.on_connected(socket(one.id, 1), false, &one.node.program);
        self.connections.push(Connection {
            id,
            link: at,
            pipes: pipes.map(|pipe| vec![pipe]),
            opened: Default::default(),
            is_open: [true; 2],
            deadlines: [None; 2],
        });
    }
}

impl Machine {
    pub(super) fn new(keep_bytes: usize, now: Instant) -> Self {
        let secret: [u8; 32] = std::array::from_fn(|_| fastrand::u8(..));
        let key = Keypair::ed25519_from_bytes(secret).expect("32 bytes");
        let skew = between(Duration::ZERO, Duration::from_millis(300));
        Machine {
            id: key.public().to_peer_id(),
            node: Node::new(&key, (keep_bytes, None, None), wall(skew), now),
            key,
            keep_bytes,
            skew,
            has_lost_time: false,
            error: 0,
            has_clock_file: false,
            disk: None,
            disk_bytes: None,
            backup: None,
            state: State::Running,
            run: 0,
            crashes: Vec::new(),
            speaker: Speaker::default(),
            follower: Reader::default(),
            listener: Reader::default(),
            paces: [usize::MAX; 2],
        }
    }

    /// Copies the disk of a node that has ended.
    pub(super) fn back_up(&mut self) {
        self.node.rooms.close();
        let (Some(disk), copy) = (&self.disk, TestDir::new()) else { return };
        for file in std::fs::read_dir(&disk.0).expect("a folder").flatten() {
            std::fs::copy(file.path(), copy.0.join(file.file_name())).expect("a file");
        }
        self.backup = Some(copy);
    }

    /// Restores a node that has ended from its backup, or else from one without a history.
    pub(super) fn restore(&mut self) {
        self.node.rooms.close();
        self.disk = self.disk.take().map(|_| self.backup.take().unwrap_or_else(TestDir::new));
        self.node.rooms.sending.simulated().0.saved = crate::engine::rooms::endings::file_after_restore();
        self.crashes.extend(0..=self.run);
    }

    pub(super) fn wall(&self, elapsed: Duration) -> SystemTime {
        let (right, error) = (wall(elapsed + self.skew), Duration::from_secs(self.error.unsigned_abs()));
        match self.error {
            _ if self.has_lost_time => SystemTime::UNIX_EPOCH + elapsed,
            ..0 => right - error,
            0.. => right + error,
        }
    }

    pub(super) fn join(&mut self) {
        self.node.in_rooms(|rooms, cx| rooms.join_room(room(), cx)).expect("a room");
        self.listener = Reader::listen(&self.node, LISTENER_BYTES);
        self.follower.follow(&mut self.node);
    }

    /// Returns whether the node had anything to do.
    fn work(&mut self, author: usize) -> bool {
        self.speaker.speak(&mut self.node, author, self.run);
        let is_active = self.node.run();
        if self.follower.read(self.paces[0]) | self.listener.read(self.paces[1]) {
            self.node.on_read();
        }
        is_active
    }
}

pub(super) fn held(network: &Network, at: usize) -> Vec<Arc<[u8]>> {
    network.machines[at].node.rooms.log().history().stored().map(|(_, data)| data).collect()
}

/// A neighbour that compares by time has sent these envelopes.
pub(super) fn offer(network: &mut Network, at: usize, envelopes: &[Arc<[u8]>]) {
    let now = network.now;
    network.machines[at].node.in_rooms(|rooms, cx| {
        let mut ended = rooms.shared.exchanges.answer(room(), PeerId::random(), now).expect("a place");
        (ended.envelopes, ended.result) = (envelopes.iter().map(|data| data.to_vec()).collect(), Ok(()));
        rooms.on_ended(ended, cx);
    });
    network.run(Duration::from_millis(100));
}

pub(super) fn between(least: Duration, most: Duration) -> Duration {
    Duration::from_millis(fastrand::u64(least.as_millis() as u64..=most.as_millis() as u64))
}

pub(super) fn wall(elapsed: Duration) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(EPOCH_MS) + elapsed
}
