//! Seeded stories with partitions, three owners, wrong clocks, restarts and old backups. `WARREN_SEEDS` chooses them. Keys are
//! not seeded, so of two notices with the same time either may win.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use warren_base::testing::effort;
use warren_sim::seeds;

use super::*;

/// It has the recovery code, and nobody removes it.
const TRUSTEE: usize = 3;
const GUESTS: [Role; 5] = [Role::Owner, Role::Owner, Role::Member, Role::Member, Role::Keeper];

/// Only the removed device hears of its removal, and then the owner is restored from a backup (340). A new owner
/// first meets a member that is in a dispute (400). A guest is listed, and a recovery comes before it has the notice (326).
const RARE_SEEDS: [u64; 3] = [340, 400, 326];

/// What a node has stored, as the story sees it from outside.
#[derive(Clone, Default)]
struct Memory {
    /// The removals that it has ever heard of.
    removed: BTreeSet<usize>,
    /// The topics under which it has written.
    topics: BTreeSet<Room>,
}

struct Story {
    family: Family,
    notes: Vec<String>,
    memories: BTreeMap<usize, Memory>,
    backups: BTreeMap<usize, (Vec<u8>, Memory)>,
    /// The nodes that any owner has removed.
    removed: BTreeSet<usize>,
    /// The nodes that have removed another one.
    removers: BTreeSet<usize>,
    /// All that ever were, since a removed node may get any of them.
    notices: BTreeSet<Arc<[u8]>>,
    /// For each topic a frame, and the nodes that a writer knew as removed.
    frames: BTreeMap<Room, (Vec<u8>, BTreeSet<usize>)>,
}

#[test]
fn no_removed_key_reads_a_member_that_knew_and_all_end_with_one_roster() {
    let mut failures = Vec::new();
    for seed in seeds(0..effort(1, 12)).chain(RARE_SEEDS) {
        let story = Story::play(seed);
        if let Err(why) = story.check_secrecy().and_then(|()| story.check_end()) {
            failures.push(format!("seed {seed}: {why}\n  {}", story.notes.join("; ")));
        }
    }
    assert!(failures.is_empty(), "{} seeds fail:\n{}", failures.len(), failures.join("\n"));
}

impl Story {
    fn play(seed: u64) -> Self {
        fastrand::seed(seed);
        let (notes, memories, backups, removed, removers, notices, frames) = Default::default();
        let mut story = Story {
            family: Family::new(&GUESTS),
            notes,
            memories,
            backups,
            removed,
            removers,
            notices,
            frames,
        };
        for at in 0..story.family.nodes.len() {
            story.backups.insert(at, (story.family.backup(at), Memory::default()));
            story.family.clocks[at] =
                story.family.clocks[at].ahead(Duration::from_secs(fastrand::u64(..3 * 86_400)));
        }
        story.partition();
        for _ in 0..fastrand::usize(6..18) {
            story.act();
            story.run(fastrand::usize(..7));
        }
        story.family.sides.fill(0);
        story.run(40);
        // The code is due only if a device has made removals that others take for a thief's: a removed or an unknown one.
        let is_suspect = |at: &usize| {
            let is_unknown = |other| {
                story
                    .family
                    .access(other)
                    .is_some_and(|access| !access.is_keeper() && !access.lists(&story.family.peer(*at)))
            };
            story.removed.contains(at) || (0..=TRUSTEE).any(is_unknown)
        };
        let has_owner = story.family.nodes.iter().any(|node| node.owner_access(&room()).is_ok());
        if !has_owner && story.removers.iter().any(is_suspect) {
            story.recover();
            story.run(40);
        }
        story
    }

    fn act(&mut self) {
        let (family, count) = (&self.family, self.family.nodes.len());
        let owners: Vec<_> =
            (0..count).filter(|at| family.nodes[*at].owner_access(&room()).is_ok()).collect();
        let at = fastrand::usize(..count);
        let may_remove = |owner| {
            ![owner, TRUSTEE].contains(&at)
                && family.access(owner).is_some_and(|access| access.lists(&family.peer(at)))
        };
        match (fastrand::u8(..20), fastrand::choice(owners)) {
            (0..7, Some(owner)) if may_remove(owner) => {
                self.notes.push(format!("{owner} removes {at}"));
                self.removed.insert(at);
                self.removers.insert(owner);
                self.family.remove(owner, at);
            }
            (7..10, Some(owner)) => {
                let role = if fastrand::u8(..4) == 0 { Role::Owner } else { Role::Member };
                self.notes.push(format!("{owner} invites {count} as {role:?}"));
                self.family.invite(owner, role, [None, Some("ada"), Some("bob/phone")][count % 3]);
            }
            (10 | 11, Some(owner)) => {
                self.notes.push(format!("{owner} revokes"));
                self.family.revoke(owner);
            }
            (12 | 13, _) => {
                self.notes.push(format!("{at} makes a backup and restarts"));
                self.backups.insert(at, (family.backup(at), self.memories.entry(at).or_default().clone()));
                self.family.restore(at, &self.backups[&at].0);
            }
            (14 | 15, _) if self.backups.contains_key(&at) => {
                self.notes.push(format!("{at} is restored"));
                self.family.restore(at, &self.backups[&at].0);
                self.memories.insert(at, self.backups[&at].1.clone());
            }
            (16, _) => self.recover(),
            _ => self.partition(),
        }
        self.observe();
    }

    fn partition(&mut self) {
        self.family.sides.fill_with(|| fastrand::u8(..3));
        self.notes.push(format!("sides {:?}", self.family.sides));
    }

    fn recover(&mut self) {
        self.notes.push("recovery".into());
        self.family.recover(TRUSTEE, &[], &[]);
    }

    fn run(&mut self, steps: usize) {
        self.notes.push(format!("{steps} s"));
        for _ in 0..steps {
            self.family.step();
            self.observe();
        }
    }

    /// Each member writes whenever its node lets it.
    fn observe(&mut self) {
        for at in 0..self.family.nodes.len() {
            let Some(access) = self.family.access(at).filter(|access| !access.is_keeper()) else { continue };
            let memory = self.memories.entry(at).or_default();
            let is_removed = |other: &&usize| {
                let peer = self.family.peer(**other);
                **other != at && access.has_entry_for(&peer) && access.companions(&peer).is_none()
            };
            memory.removed.extend(self.removed.iter().filter(is_removed));
            self.notices.insert(access.notice().clone());
            if access.hold().is_none() {
                let new = || (self.family.frame(at).expect("it may write"), BTreeSet::new());
                self.frames.entry(access.topic().clone()).or_insert_with(new).1.extend(&memory.removed);
                memory.topics.insert(access.topic().clone());
            }
        }
    }

    fn check_secrecy(&self) -> Result<(), String> {
        for at in &self.removed {
            let (node, ticket) =
                (&self.family.nodes[*at], self.family.secrets[*at].as_ref().map(Secret::ticket));
            let opened: Vec<_> = self
                .notices
                .iter()
                .filter_map(|notice| Access::open(notice, &node.own, ticket).ok())
                .collect();
            for access in opened.iter().chain(node.known(&room()).and_then(KnownRoom::last_access)) {
                if self
                    .frames
                    .values()
                    .any(|(frame, removed)| removed.contains(at) && can_read(access, frame))
                {
                    return Err(format!("{at} reads a member that knew of its removal"));
                }
            }
        }
        Ok(())
    }

    fn check_end(&self) -> Result<(), String> {
        let first = self.family.access(TRUSTEE).ok_or("the trustee is shut out")?;
        for at in 0..self.family.nodes.len() {
            let belongs =
                first.lists(&self.family.peer(at)) || at <= GUESTS.len() && !self.removed.contains(&at);
            match self.family.access(at) {
                None if belongs => return Err(format!("{at} is shut out")),
                Some(access)
                    if access.notice() != first.notice()
                        || access.hold().is_some()
                        || belongs && access.has_forks() =>
                {
                    return Err(format!(
                        "{at} has another roster: {:?}, forks: {}",
                        access.hold(),
                        access.has_forks()
                    ));
                }
                _ => {}
            }
            let mut topics = self.memories.get(&at).into_iter().flat_map(|memory| &memory.topics);
            if belongs && !topics.all(|topic| can_read(first, &self.frames[topic].0)) {
                return Err(format!("lines of {at} are lost"));
            }
        }
        Ok(())
    }
}

fn can_read(access: &Access, frame: &[u8]) -> bool {
    access.read(Frame::read(frame).expect("a frame"), Source::Memory).is_ok()
}
