//! What a node has said so far, with times.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use serde_json::Value;

use crate::node::{Handled, Tap};

/// All events of a node. Shared by the thread that reads the node's output and the one that asks.
#[derive(Clone, Default)]
pub struct EventLog(Arc<Mutex<Vec<(Instant, Value)>>>);

impl EventLog {
    /// Takes all of the node's output.
    pub fn tap(&self) -> Tap {
        let log = self.clone();
        Box::new(move |line| {
            if let Ok(event) = serde_json::from_slice(line) {
                log.events().push((Instant::now(), event));
            }
            Handled::Yes
        })
    }

    /// The node's own name, once it is known.
    pub fn peer(&self) -> Option<String> {
        let events = self.events();
        let (_, started) = events.iter().find(|(_, event)| event["event"] == "started")?;
        started["peerId"].as_str().map(str::to_owned)
    }

    /// When it first said something of this name about a peer.
    pub fn first(&self, name: &str, peer: &str) -> Option<Instant> {
        let events = self.events();
        let found = events.iter().find(|(_, event)| event["event"] == name && event["peerId"] == peer);
        found.map(|(at, _)| *at)
    }

    /// Each change of the way to a peer: when, and `direct`, `relayed` or `none`, with the address.
    pub fn paths(&self, peer: &str) -> Vec<(Instant, String, String)> {
        let events = self.events();
        let about = events.iter().filter(|(_, event)| event["peerId"] == peer);
        let paths = about.filter_map(|(at, event)| {
            let path = match event["event"].as_str()? {
                "peer_connected" | "peer_path" => event["path"].as_str()?,
                "peer_disconnected" => "none",
                _ => return None,
            };
            Some((*at, path.to_owned(), event["addr"].as_str().unwrap_or_default().to_owned()))
        });
        paths.collect()
    }

    /// The texts it heard from a peer, with their times. A program that starts again shows its user what was said before, but
    /// not twice.
    pub fn heard(&self, peer: &str) -> Vec<(Instant, String)> {
        let (mut heard, mut before_start) = (Vec::new(), HashSet::new());
        for (at, event) in self.events().iter() {
            if event["event"] == "started" {
                before_start = heard.iter().map(|(_, text): &(Instant, String)| text.clone()).collect();
            }
            let text = event["text"].as_str().unwrap_or_default();
            let is_repeated = event["history"] == true && before_start.contains(text);
            if event["event"] == "message" && event["peerId"] == peer && !is_repeated {
                heard.push((*at, text.to_owned()));
            }
        }
        heard
    }

    /// Each time that it showed a text of a peer: after which of its starts and how long after it, and whether as history.
    pub fn showings(&self, peer: &str, text: &str) -> Vec<String> {
        let (mut showings, mut starts) = (Vec::new(), Vec::new());
        for (at, event) in self.events().iter() {
            if event["event"] == "started" {
                starts.push(*at);
            } else if event["event"] == "message" && event["peerId"] == peer && event["text"] == text {
                let age = starts.last().map(|start| *at - *start).unwrap_or_default();
                let kind = if event["history"] == true { "history" } else { "new" };
                showings.push(format!("as {kind} {age:.2?} after start {}", starts.len()));
            }
        }
        showings
    }

    /// Whether the program has started more than once.
    pub fn has_restarted(&self) -> bool {
        self.events().iter().filter(|(_, event)| event["event"] == "started").count() > 1
    }

    /// The ids of the commands `send` that it took.
    pub fn taken(&self) -> Vec<u64> {
        let events = self.events();
        let replies = events.iter().filter(|(_, event)| event["event"] == "ok" && event["cmd"] == "send");
        replies.filter_map(|(_, event)| event["id"].as_u64()).collect()
    }

    fn events(&self) -> MutexGuard<'_, Vec<(Instant, Value)>> {
        crate::observer::lock(&self.0)
    }
}
