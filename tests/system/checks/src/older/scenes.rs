//! What both versions do on loopback: a line, a mesh, and restarts.

use anyhow::Result;
use warren_lab::Scratch;
use warren_lab::program::Data;

use super::{Trial, Version, Versions, presence, say_all};
use crate::talk::{self, Member};

/// Nodes of a mesh, by turns of either version.
const MESH: usize = 6;

/// Keeps a line a line.
const APART: &[&str] = &["--no-discovery"];

/// Two of a version talk through one of the other.
pub(super) fn line(versions: &Versions, trial: &Trial, middle: Version) -> Result<String> {
    let start = |(number, version), bootstrap: &[String]| {
        let launch = versions.launch(trial, number, version, &trial.carrier.any_port());
        Member::start(number, launch.args(APART).bootstrap(bootstrap))
    };
    let mut between = start((2, middle), &[])?;
    let addr = [between.node.listening()?];
    let ends = middle.other();
    let mut members = vec![start((0, ends), &addr)?, start((1, ends), &addr)?, between];
    // Without envelopes nobody tells who is there beyond the next node.
    let tells_presence = trial.data == Data::Envelope;
    if tells_presence {
        presence::all_meet(&mut members)?;
    }
    let settled = talk::settle(&mut members)?;
    say_all(&mut members, true)?;
    if tells_presence {
        presence::rename(&mut members)?;
        presence::act(&mut members)?;
    }
    members.iter_mut().try_for_each(Member::has_rejected_nothing)?;
    if tells_presence {
        presence::say_goodbye(&mut members)?;
    }
    members.into_iter().try_for_each(|member| member.node.stop())?;
    Ok(format!("all heard after {} ms, and all of it once", settled.as_millis()))
}

/// Three of each find each other and talk.
pub(super) fn mesh(versions: &Versions, trial: &Trial) -> Result<String> {
    let (mut members, mut known) = (Vec::new(), Vec::new());
    for number in 0..MESH {
        let version = if number % 2 == 0 { Version::Older } else { Version::Today };
        let launch = versions.launch(trial, number, version, &trial.carrier.any_port());
        let mut member = Member::start(number, launch.bootstrap(&known))?;
        if number < 2 {
            known.push(member.node.listening()?);
        }
        members.push(member);
    }
    let settled = talk::settle(&mut members)?;
    say_all(&mut members, false)?;
    talk::part(members)?;
    Ok(format!("all heard all after {} ms, and all of it once", settled.as_millis()))
}

/// One dials the other. First the other and then the dialler is killed, and starts again as who it was.
pub(super) fn restart(versions: &Versions, trial: &Trial, dialler: Version) -> Result<String> {
    let (files, any) = (Scratch::new()?, trial.carrier.any_port());
    let listener = |at: &str| versions.launch(trial, 0, dialler.other(), at).state(files.path("listener"));
    let mut first = Member::start(0, listener(&any))?;
    let addr = first.node.listening()?;
    let dialler = || versions.launch(trial, 1, dialler, &any).state(files.path("dialler")).bootstrap([&addr]);
    let mut members = vec![first, Member::start(1, dialler())?];
    let met = talk::settle(&mut members)?;
    // When it comes back it is where it was.
    members[0].restart(listener(addr.split("/p2p/").next().unwrap_or_default()))?;
    let after_target = talk::settle(&mut members)?;
    members[1].restart(dialler())?;
    let after_dialler = talk::settle(&mut members)?;
    say_all(&mut members, true)?;
    talk::part(members)?;
    Ok(format!(
        "each heard the other after {met:.1?}, {after_target:.1?} after the restart of the one that was dialled, and \
         {after_dialler:.1?} after that of the other"
    ))
}
