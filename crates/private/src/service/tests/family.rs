//! The nodes of one room. Node 0 has founded it. Nodes on the same side are connected.

use std::sync::Arc;

use warren_model::{derivation::KeyBytes, invitation::terms::Terms, recovery_code::RecoveryCode};
use warren_net::internal::protocols::streams::Behaviour;

use super::{
    forger::{Forger, Sent},
    *,
};
use crate::{
    boxes::BoxContent,
    epoch::Epoch,
    keys::PartyKeys,
    notice::{Notice, State},
    stored,
};

const STEP: Duration = Duration::from_secs(1);

pub(super) struct Family {
    pub(super) nodes: Vec<PrivateRooms>,
    /// The invitation that each has come by.
    pub(super) secrets: Vec<Option<Secret>>,
    pub(super) sides: Vec<u8>,
    pub(super) code: RecoveryCode,
    /// What the clock of each showed at the start.
    pub(super) clocks: Vec<Timestamp>,
    /// The nodes that have made a succession by themselves, to merge a fork or to end a dispute.
    pub(super) mergers: Vec<usize>,
    began: Instant,
    pub(super) now: Instant,
}

pub(super) fn room() -> Room {
    "family".parse().expect("a name")
}

pub(super) fn node(key: &Keypair) -> PrivateRooms {
    let streams = Streams::new(Behaviour::default().control(), Arc::default());
    let mut node = PrivateRooms::from_settings(&PrivateSettings::in_memory(), key, &streams);
    node.stay_in_memory();
    node
}

/// The room's key and the state in a member's notice.
pub(super) fn unseal(access: &Access, own: &Identity) -> (KeyBytes, State) {
    let notice = Notice::read(access.notice()).expect("a notice");
    let party = access
        .ticket()
        .map_or_else(|| PartyKeys::of_member(own, access.id()), |ticket| PartyKeys::new(&ticket.seed));
    let secret = notice.open(BoxContent::Epoch, &party.expect("keys").seal_secret).expect("a box");
    (secret, notice.state(&Epoch::new(&secret).expect("keys")).expect("a state"))
}

impl Family {
    pub(super) fn new(guests: &[Role]) -> Self {
        let mut family = Family::founded();
        let time = family.time(0);
        family.code = family.nodes[0].propose_code(&room()).expect("the first code");
        family.nodes[0].confirm_code(&room(), &family.code, time).expect("the first code");
        family.with(guests)
    }

    pub(super) fn without_code(guests: &[Role]) -> Self {
        Family::founded().with(guests)
    }

    fn founded() -> Self {
        let ((nodes, secrets, sides, clocks, mergers), now) = (Default::default(), Instant::now());
        let code = RecoveryCode { room: [0; 16], seed: [0; 16].into() };
        let mut family = Family { nodes, secrets, sides, clocks, code, mergers, began: now, now };
        family.add_node();
        let time = family.time(0);
        family.nodes[0].create_room(&room(), time).expect("a new room");
        family
    }

    fn with(mut self, guests: &[Role]) -> Self {
        self.join(0);
        for role in guests {
            self.invite(0, *role, None);
        }
        self.settle();
        self
    }

    pub(super) fn add_node(&mut self) -> usize {
        let secret: [u8; 32] = std::array::from_fn(|_| fastrand::u8(..));
        self.nodes.push(node(&Keypair::ed25519_from_bytes(secret).expect("32 bytes")));
        self.secrets.push(None);
        self.sides.push(0);
        self.clocks.push(Timestamp::from_ms(1_800_000_000_000));
        self.nodes.len() - 1
    }

    pub(super) fn join(&mut self, at: usize) {
        self.nodes[at].on_joined(&room(), self.now);
    }

    pub(super) fn peer(&self, at: usize) -> PeerId {
        self.nodes[at].own.peer
    }

    pub(super) fn access(&self, at: usize) -> Option<&Access> {
        self.nodes[at].get(&room())
    }

    pub(super) fn time(&self, at: usize) -> Timestamp {
        self.clocks[at].ahead(self.now - self.began)
    }

    /// A new node on the side of its host. `None`: the host cannot invite.
    pub(super) fn invite(&mut self, host: usize, role: Role, name: Option<&str>) -> Option<usize> {
        self.invite_with_terms(host, role, name, Terms::default())
    }

    /// A new owner whose invitation opens the notice by itself, as those of earlier versions do.
    pub(super) fn invite_owner_with_key(&mut self, host: usize) -> Option<usize> {
        self.invite_with_terms(host, Role::Owner, None, Terms::PAIRED)
    }

    fn invite_with_terms(
        &mut self,
        host: usize,
        role: Role,
        name: Option<&str>,
        terms: Terms,
    ) -> Option<usize> {
        let (time, name) = (self.time(host), name.map(|name| name.parse().expect("a name")));
        let secret = self.nodes[host].invite_with_terms(&room(), role, name.as_ref(), terms, time).ok()?;
        let at = self.add_node();
        self.nodes[at].redeem(&room(), &secret, time).expect("a new invitation");
        (self.secrets[at], self.sides[at]) = (Some(secret), self.sides[host]);
        self.join(at);
        Some(at)
    }

    pub(super) fn remove(&mut self, owner: usize, removed: usize) {
        self.change(owner, &Change::Remove(self.peer(removed)));
    }

    pub(super) fn revoke(&mut self, owner: usize) {
        self.change(owner, &Change::Revoke { keepers: false });
    }

    pub(super) fn recover(&mut self, at: usize, removed: &[usize], kept: &[usize]) {
        let [removed, kept] =
            [removed, kept].map(|all| all.iter().map(|at| self.peer(*at)).collect::<Vec<_>>());
        let time = self.time(at);
        self.nodes[at].recover(&room(), &self.code, [&removed, &kept], false, time).expect("the code");
    }

    /// Recovers the room with a new code, and returns that code.
    pub(super) fn renew(&mut self, at: usize) -> RecoveryCode {
        let time = self.time(at);
        self.nodes[at]
            .recover(&room(), &self.code, [&[], &[]], true, time)
            .expect("the code")
            .expect("the code")
    }

    /// What a member sends to a peer that lacks it, and the state inside.
    pub(super) fn sent(&self, at: usize) -> (Sent, State) {
        let access = self.access(at).expect("an open room");
        let sent =
            Sent { notice: access.notice().to_vec(), lineage: access.encode_lineage(), from: self.peer(at) };
        (sent, unseal(access, &self.nodes[at].own).1)
    }

    /// A node as a forger. It has the founder's owners' key if it is an owner under that key.
    pub(super) fn forger(&self, at: usize) -> Forger {
        let (room, sent) = (self.code.room, self.sent(0));
        let owner =
            sent.1.owner_secret(&PartyKeys::of_member(&self.nodes[at].own, &room).expect("keys").seal_secret);
        Forger { room, peer: self.peer(at), secrets: owner.into_iter().collect(), past: vec![sent] }
    }

    pub(super) fn backup(&self, at: usize) -> Vec<u8> {
        stored::encode(&self.nodes[at].rooms)
    }

    /// The node starts again with this file.
    pub(super) fn restore(&mut self, at: usize, file: &[u8]) {
        let mut new = node(&self.nodes[at].own.key);
        new.rooms = stored::decode(file, &new.own).rooms;
        self.nodes.iter_mut().for_each(|node| node.on_disconnected(&new.own.peer));
        self.nodes[at] = new;
        self.join(at);
    }

    /// Some nodes are apart from all others, and time passes.
    pub(super) fn part(&mut self, apart: &[usize]) {
        self.sides = (0..self.nodes.len()).map(|at| apart.contains(&at).into()).collect();
        self.settle();
    }

    pub(super) fn settle(&mut self) {
        (0..30).for_each(|_| self.step());
    }

    pub(super) fn step(&mut self) {
        self.now += STEP;
        for at in 0..self.nodes.len() {
            let (time, links) = (self.time(at), self.links(at));
            self.nodes[at].poll(time, self.now);
            if self.links(at) > links {
                self.mergers.push(at);
            }
            if std::iter::from_fn(|| self.nodes[at].next_event()).count() > 0 {
                self.announce(at);
            }
            for other in 0..at {
                let [one, two] = self.nodes.get_disjoint_mut([at, other]).expect("two nodes");
                if self.sides[at] == self.sides[other] {
                    one.on_peer(two.own.peer);
                    two.on_peer(one.own.peer);
                    one.exchange_with(two, self.now);
                } else {
                    one.on_disconnected(&two.own.peer);
                    two.on_disconnected(&one.own.peer);
                }
            }
        }
    }

    /// What a node would publish now. `None`: it does not write.
    pub(super) fn frame(&self, at: usize) -> Option<Vec<u8>> {
        self.access(at).filter(|access| access.hold().is_none())?.seal(self.time(at), true, Vec::new()).ok()
    }

    /// These nodes and no others have the room, under one key, and list each other.
    #[track_caller]
    pub(super) fn assert_together(&self, expected: &[usize]) {
        let open: Vec<_> = (0..self.nodes.len()).filter(|at| self.access(*at).is_some()).collect();
        assert_eq!(open, expected);
        let first = self.access(open[0]).expect("open");
        for at in open {
            let access = self.access(at).expect("open");
            assert_eq!(
                (access.topic(), access.hold(), access.has_forks()),
                (first.topic(), None, false),
                "{at}"
            );
            assert!(access.is_keeper() || first.grants(&self.peer(at)), "{at}");
        }
    }

    fn links(&self, at: usize) -> usize {
        self.access(at).map_or(0, |access| access.lineage.keys().skip(1).count())
    }

    fn change(&mut self, owner: usize, change: &Change) {
        let time = self.time(owner);
        self.nodes[owner].amend(&room(), change, time).expect("an owner");
    }

    fn announce(&mut self, author: usize) {
        let Some(frame) = self.frame(author) else { return };
        let (peer, nick) = (self.peer(author), format!("n{author}").parse().expect("a nickname"));
        for at in (0..self.nodes.len()).filter(|at| *at != author && self.sides[*at] == self.sides[author]) {
            let (time, node) = (self.time(at), &mut self.nodes[at]);
            if let Ok(opened) = node.read(&room(), &frame, Source::Topic)
                && node.admits(&room(), &peer, opened.admission.as_ref(), time)
            {
                node.record_message(&room(), &peer, &nick);
            }
        }
    }
}
