//! Who is there, how he is called, and that he has left, as versions tell each other.

use anyhow::{Result, ensure};
use serde_json::json;
use warren_lab::node::{Event, PROMPTLY};

use super::nick;
use crate::talk::Member;

/// As long as a nickname may be: 32 bytes.
const NEW_NICK: &str = "Zoë von den Höhen und Tal 🦀";

/// Each has heard the name of each other one.
pub(super) fn all_meet(members: &mut [Member]) -> Result<()> {
    let peers: Vec<String> = members.iter().map(|member| member.peer.clone()).collect();
    for (n, member) in members.iter_mut().enumerate() {
        for (other, peer) in peers.iter().enumerate().filter(|(other, _)| *other != n) {
            is_called(member, peer, &nick(other))?;
        }
    }
    Ok(())
}

/// The first one gets another name, which the others hear.
pub(super) fn rename(members: &mut [Member]) -> Result<()> {
    members[0].node.command(json!({"cmd": "nick", "nick": NEW_NICK}))?;
    let peer = members[0].peer.clone();
    members[1..].iter_mut().try_for_each(|member| is_called(member, &peer, NEW_NICK))
}

fn is_called(member: &mut Member, peer: &str, nick: &str) -> Result<()> {
    let tells_name = |event: &Event| {
        (event.is("member_joined") || event.is("member_renamed"))
            && event.str("peerId") == peer
            && event.str("nick") == nick
    };
    // A member that has just announced itself does so again only after an interval.
    let patience = warren::limits::PRESENCE_INTERVAL + PROMPTLY;
    member.node.wait(&format!("that {peer} is called {nick}"), patience, tells_name).map(drop)
}

/// The first one does something, which is no text, and the others see that.
pub(super) fn act(members: &mut [Member]) -> Result<()> {
    let text = "waves: \"héllo\", \\o/ 🦀";
    let sent = members[0].node.command(json!({"cmd": "send", "kind": "action", "text": text}))?;
    let peer = members[0].peer.clone();
    for member in &mut members[1..] {
        let seen = member.node.wait("the action", PROMPTLY, |event| {
            event.is("message") && event.str("text") == text && event.str("peerId") == peer
        })?;
        ensure!(seen.str("kind") == "action" && seen.str("nick") == NEW_NICK, "not as it was done: {seen}");
        ensure!(seen.str("messageId") == sent.str("messageId"), "sent as {sent}, seen as {seen}");
    }
    Ok(())
}

/// The first one leaves the room, and the others hear of it.
pub(super) fn say_goodbye(members: &mut [Member]) -> Result<()> {
    members[0].node.command(json!({"cmd": "leave", "room": warren_lab::program::ROOM}))?;
    let peer = members[0].peer.clone();
    for member in &mut members[1..] {
        member.node.about("member_left", &peer, PROMPTLY)?;
    }
    Ok(())
}
