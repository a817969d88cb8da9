//! A mesh of three implementations in one plain room: what each says must come once to each of the others, by whatever
//! way.
//!
//! Node n is connected with nodes n ± 1, n ± 2, n ± 5 and n ± 8, counted in a ring: 8 neighbours, of which warren's mesh
//! takes 5 or so, while those of the others take all. js-libp2p marks down more than 10 neighbours at one IP address.

use std::time::Duration;

use anyhow::{Result, ensure};
use warren_lab::program::{Carrier, Program};
use warren_lab::verdict;

use super::Gossip;
use crate::talk::{self, Lines, Member};

/// Of each five in the ring three are warrens, and one of each other program.
const NODES: usize = 20;
const STEPS: [usize; 4] = [1, 2, 5, 8];

/// Between two lines of one node.
const PACE: Duration = Duration::from_secs(3);

/// Length of a line.
const BYTES: usize = 128;

/// Has them talk for so many minutes. Prints what became of it and returns how many checks failed.
pub(super) fn run(
    warren: &Program,
    others: [&Program; 2],
    gossip: Gossip,
    carrier: Carrier,
    minutes: f64,
) -> usize {
    let title = format!("{NODES} nodes over {carrier}");
    let done = start(warren, others, gossip, carrier).and_then(|members| hold(members, minutes));
    verdict::tell(&title, done)
}

fn start(warren: &Program, others: [&Program; 2], gossip: Gossip, carrier: Carrier) -> Result<Vec<Member>> {
    let programs = [warren, others[0], warren, others[1], warren];
    let (mut members, mut addrs) = (Vec::new(), Vec::new());
    for (n, program) in programs.iter().cycle().take(NODES).enumerate() {
        let launch = gossip.launch(program, &format!("number {n}"), carrier, n as u64 + 1);
        let mut member = Member::start(n, launch)?;
        addrs.push(member.node.listening()?);
        members.push(member);
    }
    for step in STEPS {
        for n in 0..NODES {
            members[n].node.line(&format!("connect {}", addrs[(n + step) % NODES]))?;
        }
    }
    Ok(members)
}

fn hold(mut members: Vec<Member>, minutes: f64) -> Result<String> {
    let settled = talk::settle(&mut members)?;
    let count = (60.0 * minutes / PACE.as_secs_f64()).ceil().max(1.0) as usize;
    let outcome = talk::talk(&mut members, Lines { count, bytes: BYTES, pace: PACE })?;
    ensure!(outcome.is_complete(), "{outcome}");
    members.into_iter().try_for_each(|member| member.node.stop())?;
    Ok(format!("all heard all after {:.1} s, then {outcome}", settled.as_secs_f64()))
}
