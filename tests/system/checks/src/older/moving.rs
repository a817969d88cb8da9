//! A home gets another public address, and the connections of its node die without a word.
//!
//! ```text
//!   moving ── NAT ── 11.0.2.1, then 11.0.3.1 ── the Internet ── 11.0.1.1 ── fixed
//! ```
//! The node that moves is the one that dials. It may do so again before the other has noticed that the old connection is dead.

use std::time::Duration;

use anyhow::{Result, ensure};
use warren_lab::Lab;
use warren_lab::home::Home;
use warren_lab::kind::Kind;
use warren_lab::program::ROOM;

use super::{SHORT, Trial, Version, Versions};
use crate::talk::{self, Member};

/// One way. Without it the new connection would be there at once.
const DELAY: Duration = Duration::from_millis(30);

/// Until 0.1 has noticed that a connection is dead, it can send every second message there. No peer can prevent that.
const DEAD_LINK: Duration = Duration::from_secs(30);

/// Of the homes, in the addresses of their networks.
const FIXED: u16 = 1;
const MOVING: u16 = 2;
const ELSEWHERE: u16 = 3;

/// Has the address change once. `number` is another one for each trial, and with it the keys are.
pub(super) fn hold(versions: &Versions, trial: &Trial, mover: Version, number: usize) -> Result<String> {
    let lab = Lab::new()?;
    lab.slow_down(DELAY)?;
    let fixed = Home::new(&lab, Kind::Public, "fixed", FIXED)?;
    let mut moving = Home::new(&lab, Kind::PortRestricted, "moving", MOVING)?;
    let start = |author: usize, version: Version, home: &Home, known: &[String]| {
        let (name, seed) = (format!("{version}, {},", home.kind), (2 * number + author + 1) as u64);
        let member = versions.program(version, trial.data).member(&name, ROOM, seed).on(&home.host);
        Member::start(author, member.arg(trial.carrier.only()).bootstrap(known))
    };
    let mut listener = start(0, mover.other(), &fixed, &[])?;
    let known = listener.node.address("11.", trial.carrier)?;
    let dialler = start(1, mover, &moving, &[known])?;
    let mut members = vec![listener, dialler];
    let met = talk::settle(&mut members)?;
    // So that nothing is new any more, and both have confirmed who they are.
    say_some(&mut members)?;
    moving.renumber(&lab, ELSEWHERE)?;
    let resumed = talk::settle(&mut members)?;
    if mover == Version::Today {
        std::thread::sleep(DEAD_LINK.saturating_sub(resumed));
        talk::settle(&mut members)?;
    }
    say_some(&mut members)?;
    talk::part(members)?;
    Ok(format!("each heard the other after {met:.1?}, and again {resumed:.1?} after the change"))
}

fn say_some(members: &mut [Member]) -> Result<()> {
    let outcome = talk::talk(members, SHORT)?;
    ensure!(outcome.is_complete(), "{outcome}");
    Ok(())
}
