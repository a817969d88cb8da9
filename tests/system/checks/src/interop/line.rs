//! Lines of three: both ends are connected with the one in the middle only, so all that they hear of each other went
//! through it.
//!
//! ```text
//!   end 0 ──dials──▶ middle ◀──dials── end 1        127.0.0.1
//! ```
//! In plain rooms all three talk. In warren's own rooms another implementation in the middle forwards what it cannot
//! read: messages without author and signature.

use std::fmt;
use std::time::Duration;

use anyhow::{Result, ensure};
use warren_lab::program::{Carrier, Kind, Program};
use warren_lab::verdict;

use super::Gossip;
use crate::talk::{self, Lines, Member};

/// Lines of three at once.
const JOBS: usize = 2;

/// Of each length each says `count` lines.
const LENGTHS: [usize; 2] = [20, 16 * 1024];
const PACE: Duration = Duration::from_millis(20);

/// Through a lazy middle lines come with its heartbeats. So many of those, 1 s each, see broken promises add up: with an
/// ID that is not the receiver's, each IHAVE seems to be one.
const LAZY: Lines = Lines { count: 80, bytes: 20, pace: Duration::from_millis(500) };

struct Line {
    ends: Program,
    middle: Program,
    /// What those do that are no warren.
    gossip: Gossip,
}

/// All lines of a peer and warren. Prints a line for each and returns how many failed.
pub(super) fn run(peer: &Program, warren: &Program, carrier: Carrier, count: usize) -> usize {
    let lines = lines(peer, warren);
    verdict::trials(&lines, JOBS, ToString::to_string, |line, _| line.hold(carrier, count))
}

fn lines(peer: &Program, warren: &Program) -> Vec<Line> {
    let line = |ends: &Program, middle: &Program, gossip| Line {
        ends: ends.clone(),
        middle: middle.clone(),
        gossip,
    };
    let hashes = Gossip::default();
    let own_ids = Gossip { has_own_ids: true, ..hashes };
    let mut lines = vec![
        line(warren, peer, Gossip { is_lazy: true, ..own_ids }),
        line(warren, peer, hashes),
        line(warren, peer, own_ids),
        line(peer, warren, hashes),
        line(peer, warren, own_ids),
    ];
    if let Kind::Warren(_) = warren.kind {
        let warren = Program::warren(&warren.path);
        let unsigned = Gossip { is_unsigned: true, ..hashes };
        lines.push(line(&warren, peer, Gossip { is_lazy: true, ..unsigned }));
        lines.push(line(&warren, peer, unsigned));
        // Upstream's own IDs in Rust are made of author and number, so all unsigned messages have the same one.
        if peer.kind == Kind::Js {
            lines.push(line(&warren, peer, Gossip { has_own_ids: true, ..unsigned }));
        }
    }
    lines
}

impl Line {
    fn hold(&self, carrier: Carrier, count: usize) -> Result<String> {
        let start = |author: usize, program: &Program, bootstrap: &[String]| {
            let name = ["end 0", "end 1", "in the middle"][author];
            let launch = self.gossip.launch(program, name, carrier, author as u64 + 1);
            Member::start(author, launch.bootstrap(bootstrap))
        };
        let mut middle = start(2, &self.middle, &[])?;
        let addr = [middle.node.listening()?];
        let mut members = vec![start(0, &self.ends, &addr)?, start(1, &self.ends, &addr)?];
        let ends = [members[0].peer.clone(), members[1].peer.clone()];
        // Who cannot read the room says nothing there either.
        let silent = if self.gossip.is_unsigned {
            Some(middle)
        } else {
            members.push(middle);
            None
        };
        let settled = talk::settle(&mut members)?;
        let mut report = format!("all heard after {} ms", settled.as_millis());
        let all: Vec<Lines> = match self.gossip.is_lazy {
            true => vec![LAZY],
            false => LENGTHS.map(|bytes| Lines { count, bytes, pace: PACE }).to_vec(),
        };
        for lines in all {
            let outcome = talk::talk(&mut members, lines)?;
            // Through a lazy middle lines come in the order in which it offers them, which is none.
            let is_in_order = outcome.late == 0 || self.gossip.is_lazy;
            ensure!(outcome.is_complete() && is_in_order, "{} bytes each: {outcome}", lines.bytes);
            report.push_str(&format!(", {} of {} bytes", outcome.expected, lines.bytes));
        }
        let met = members[0].node.said(|event| event.is("peer_connected") && event.str("peerId") == ends[1]);
        ensure!(met.is_none(), "the ends are connected with each other: it was no line");
        if self.ends.is_warren() {
            members[..2].iter_mut().try_for_each(Member::has_rejected_nothing)?;
        } else if self.middle.is_warren() {
            members[2].has_rejected_nothing()?;
        }
        for member in members.into_iter().chain(silent) {
            member.node.stop()?;
        }
        Ok(report)
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Line { ends, middle, gossip } = self;
        write!(f, "{} - {} - {}", ends.kind, middle.kind, ends.kind)?;
        let traits = [
            (gossip.is_unsigned, "unsigned"),
            (gossip.has_own_ids, "IDs of its own"),
            (gossip.is_lazy, "IHAVE only"),
        ];
        traits.iter().filter(|(is_so, _)| *is_so).try_for_each(|(_, name)| write!(f, ", {name}"))
    }
}
