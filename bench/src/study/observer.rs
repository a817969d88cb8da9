//! What a node has shown of the others, with the times at which it was read.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use serde_json::Value;
use warren_lab::node::Handled;
use warren_lab::observer::{Ledger, Output};
use warren_lab::wait::precede;

use super::plan;

/// The phase of which every message counts.
pub(super) const MEASURED: char = 'm';

/// The phase before it.
pub(super) const WARM: char = 'w';

/// What was heard so far.
#[derive(Clone, Default)]
pub(super) struct Account {
    /// Measured messages in the order in which they were shown: author, number, when.
    pub(super) heard: Vec<(u16, u32, Instant)>,
    /// Whom it has heard in any phase, and when first.
    pub(super) first: BTreeMap<u16, Instant>,
    /// How many members it knew of, each time that changed.
    pub(super) members: Vec<(Instant, usize)>,
    /// How many peers it was connected with, each time that changed.
    pub(super) connections: Vec<(Instant, usize)>,
    /// Whom it is connected with now.
    pub(super) peers: BTreeSet<String>,
    /// Who is in the room now.
    room: BTreeSet<String>,
    /// Its own name.
    pub(super) id: String,
    /// STUN has found an address of this family at which others see it.
    pub(super) external: BTreeSet<String>,
    /// Events that the node itself says this reader missed.
    pub(super) lagged: u64,
    /// The first message that the node refused.
    pub(super) refusal: Option<String>,
}

impl Ledger for Account {
    fn take(&mut self, output: &Output<'_>) -> Handled {
        let at = Instant::now();
        let change = |set: &mut BTreeSet<String>, is_in: bool| {
            if is_in {
                set.insert(output.peer_id.into())
            } else {
                set.remove(output.peer_id)
            };
            (at, set.len())
        };
        match output.event {
            "message" => self.hear(&output.text, at),
            "member_joined" => self.members.push(change(&mut self.room, true)),
            "member_left" => self.members.push(change(&mut self.room, false)),
            "peer_connected" => self.connections.push(change(&mut self.peers, true)),
            "peer_disconnected" => self.connections.push(change(&mut self.peers, false)),
            "nat" => {
                let nat: Value = serde_json::from_str(output.line).unwrap_or_default();
                let family = nat["family"].as_str().filter(|_| nat["external"][0].is_string());
                self.external.extend(family.map(str::to_owned));
            }
            "lagged" => self.lagged += output.missed,
            "started" => {
                // This is the thread that reads the node's output.
                precede();
                self.id = output.peer_id.into();
            }
            "error" if output.cmd == "send" && output.id.is_none() => {
                self.refusal.get_or_insert_with(|| output.line.into());
            }
            _ => {}
        }
        output.unless_awaited()
    }
}

impl Account {
    pub(super) fn hear(&mut self, text: &str, at: Instant) {
        let Some((phase, author, number)) = plan::read(text) else { return };
        self.first.entry(author).or_insert(at);
        if phase == MEASURED {
            self.heard.push((author, number, at));
        }
    }

    /// The node is another process from now on, which knows nobody yet.
    pub(super) fn forget(&mut self) {
        self.peers.clear();
        self.room.clear();
        self.members.push((Instant::now(), 0));
        self.connections.push((Instant::now(), 0));
    }
}

#[cfg(test)]
mod tests {
    use warren_lab::observer::Observer;

    use super::*;

    #[test]
    fn events_become_counts() {
        let observer = Observer::<Account>::default();
        let mut tap = observer.tap();
        let mut says = |line: &str| matches!(tap(line.as_bytes()), Handled::Yes);
        assert!(!says(r#"{"event":"started","peerId":"me"}"#));
        assert!(says(r#"{"event":"peer_connected","peerId":"a"}"#));
        assert!(says(r#"{"event":"member_joined","room":"study","peerId":"a"}"#));
        assert!(says(r#"{"event":"message","text":"w 2 0 xx"}"#));
        assert!(says(r#"{"event":"message","text":"m 3 5 xx"}"#));
        assert!(says(r#"{"event":"nat","family":"IPv4","external":["11.0.0.1:5"]}"#));
        assert!(says(r#"{"event":"ok","cmd":"send"}"#) && !says(r#"{"event":"ok","cmd":"peers","id":3}"#));
        assert!(says(r#"{"event":"error","cmd":"send","error":"no_peers"}"#));
        let account = observer.account();
        assert_eq!((account.heard.len(), account.first.len()), (1, 2));
        assert_eq!((account.id.as_str(), account.peers.len(), account.members.len()), ("me", 1, 1));
        assert!(account.external.contains("IPv4") && account.refusal.is_some());
    }

    #[test]
    fn who_starts_anew_knows_nobody() {
        let observer = Observer::<Account>::default();
        observer.tap()(br#"{"event":"peer_connected","peerId":"a"}"#);
        observer.account().forget();
        assert_eq!(observer.account().connections.last().map(|(_, count)| *count), Some(0));
    }
}
