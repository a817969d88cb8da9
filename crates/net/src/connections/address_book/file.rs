//! The saved address book: a small text file with one address per line.
//!
//! ```text
//! # warren address book 1
//! # ...
//! /ip4/203.0.113.7/udp/4001/quic-v1/p2p/12D3KooW... missed=0
//! ```
//!
//! The best peer comes first. `missed` counts the starts of this node since the peer was last connected: a measure of
//! age for machines without a correct clock. Unknown words and lines are skipped.

use std::{fmt::Write as _, time::Instant};

use libp2p::{Multiaddr, PeerId};

use crate::{connections::limits, limits::ADDRESS_BYTES, scope::peer_of};

/// The first line. Another number means another format.
const HEADER: &str = "# warren address book 1";

const EXPLANATION: &str = "\
# Peers that this node reached, or met in a room, and how to reach them; the best first. It is read at the start and
# replaced now and then. missed: how often this node has started since it was last connected to that peer.
";

/// A peer in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedPeer {
    pub peer: PeerId,
    /// Each with the peer ID at its end; at least one, at most [`limits::SAVED_ADDRESSES`].
    pub addrs: Vec<Multiaddr>,
    /// Starts of this node since the peer was last connected.
    pub missed: u32,
}

/// The contents of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    pub peers: Vec<SavedPeer>,
    /// The number of malformed lines.
    pub skipped: usize,
}

/// Decides when to save the book: rarely, and only after a change.
#[derive(Debug, Default)]
pub struct SaveSchedule {
    /// The [`super::Book::generation`] of the saved book. That counter changes with the data to save.
    saved: u32,
    /// The latest generation of the book.
    latest: u32,
    due: Option<Instant>,
    /// When the book was last saved, or failed to be.
    last: Option<Instant>,
}

impl SaveSchedule {
    /// Records the book's current generation. Call it periodically, and at least after every event that
    /// changes the book.
    pub fn note(&mut self, generation: u32, now: Instant) {
        self.latest = generation;
        if !self.is_changed() {
            self.due = None;
        } else if self.due.is_none() {
            let soon = now + limits::SAVE_FIRST;
            self.due = Some(self.last.map_or(soon, |last| soon.max(last + limits::SAVE_EVERY)));
        }
    }

    /// Returns when to save, or `None` if nothing has changed.
    pub fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Whether the book has to be saved at a clean exit.
    pub fn is_changed(&self) -> bool {
        self.latest != self.saved
    }

    /// Records a successful save.
    pub fn saved(&mut self, now: Instant) {
        self.saved = self.latest;
        self.last = Some(now);
        self.due = None;
    }
}

/// Formats peers as the text of the file.
pub fn to_text(peers: &[SavedPeer]) -> String {
    let mut text = format!("{HEADER}\n{EXPLANATION}");
    for SavedPeer { addrs, missed, .. } in peers {
        for addr in addrs {
            // Writing to a string does not fail.
            let _ = writeln!(text, "{addr} missed={missed}");
        }
    }
    text
}

/// Parses the text of a file. This never fails: malformed lines are counted and skipped.
pub fn from_text(text: &str) -> Contents {
    let mut contents = Contents::default();
    let mut lines = text.lines();
    if lines.next().map(str::trim_end) != Some(HEADER) {
        contents.skipped = text.lines().count();
        return contents;
    }
    for line in lines.map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let is_added = match from_line(line) {
            Some((peer, addr, missed)) => contents.add(peer, addr, missed),
            None => false,
        };
        contents.skipped += usize::from(!is_added);
    }
    contents
}

impl Contents {
    /// Adds an address of a peer. Returns `false` if it is a duplicate or exceeds a limit.
    fn add(&mut self, peer: PeerId, addr: Multiaddr, missed: u32) -> bool {
        let is_full = self.peers.len() >= limits::SAVED_PEERS;
        match self.peers.iter_mut().find(|saved| saved.peer == peer) {
            Some(saved) if saved.addrs.len() < limits::SAVED_ADDRESSES && !saved.addrs.contains(&addr) => {
                saved.addrs.push(addr);
                true
            }
            None if !is_full => {
                self.peers.push(SavedPeer { peer, addrs: vec![addr], missed });
                true
            }
            _ => false,
        }
    }
}

fn from_line(line: &str) -> Option<(PeerId, Multiaddr, u32)> {
    let mut words = line.split_whitespace();
    let addr: Multiaddr = words.next()?.parse().ok()?;
    let missed = words.find_map(|word| word.strip_prefix("missed=")).and_then(|n| n.parse().ok());
    let peer = peer_of(&addr)?;
    // `ADDRESS_BYTES` applies to the address without its peer ID, and the book checks that. This rough check
    // allows 64 more bytes for the ID.
    (addr.len() <= ADDRESS_BYTES + 64).then_some((peer, addr, missed.unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use libp2p::multiaddr::Protocol;
    use proptest::prelude::*;

    use super::*;
    use crate::tests::effort;

    fn peer(n: u64) -> PeerId {
        crate::tests::seeded_key(n).public().to_peer_id()
    }

    fn saved(n: u64, addrs: &[&str]) -> SavedPeer {
        let with_peer = |text: &&str| -> Multiaddr {
            let addr: Multiaddr = text.parse().expect("a multiaddr");
            addr.with(Protocol::P2p(peer(n)))
        };
        SavedPeer { peer: peer(n), addrs: addrs.iter().map(with_peer).collect(), missed: n as u32 }
    }

    fn two() -> Vec<SavedPeer> {
        vec![
            saved(2, &["/ip4/203.0.113.7/udp/4001/quic-v1", "/ip4/203.0.113.7/tcp/4001"]),
            saved(1, &["/ip6/2001:db8::1/tcp/4001"]),
        ]
    }

    #[test]
    fn a_file_is_read_as_it_was_written() {
        let text = to_text(&two());
        let second = text.lines().filter(|line| !line.starts_with('#')).nth(1).expect("a line");
        assert_eq!(second, format!("/ip4/203.0.113.7/tcp/4001/p2p/{} missed=2", peer(2)));
        assert_eq!(from_text(&text), Contents { peers: two(), skipped: 0 });
        assert_eq!(from_text(&to_text(&[])), Contents::default());
    }

    #[test]
    fn only_malformed_lines_are_skipped() {
        let good = format!("/ip6/2001:db8::1/tcp/4001/p2p/{}", peer(1));
        let text = format!(
            "{HEADER}\r\n\n  {good} new=word missed=1 missed=5\n{good} missed=1\n/ip4/203.0.113.7/tcp/1\nhello\n\
             /ip4/203.0.113.7/tcp/99999/p2p/{}\n/unix/{}/p2p/{}\n",
            peer(2),
            "x".repeat(300),
            peer(2),
        );
        assert_eq!(
            from_text(&text),
            Contents { peers: vec![saved(1, &["/ip6/2001:db8::1/tcp/4001"])], skipped: 5 }
        );
        let no_number = format!("{HEADER}\n{good} missed=-1\n");
        assert_eq!(from_text(&no_number).peers[0].missed, 0);
    }

    #[test]
    fn another_version_is_skipped_whole() {
        let text = to_text(&two()).replace(HEADER, "# warren address book 2");
        let contents = from_text(&text);
        assert!(contents.peers.is_empty() && contents.skipped > 2);
        assert_eq!(from_text(""), Contents::default());
    }

    #[test]
    fn a_long_file_is_truncated_at_the_limits() {
        let lines: Vec<_> = (1..=100).map(|n| saved(n, &["/ip4/203.0.113.7/tcp/1"])).collect();
        let contents = from_text(&to_text(&lines));
        assert_eq!(
            (contents.peers.len(), contents.skipped),
            (limits::SAVED_PEERS, 100 - limits::SAVED_PEERS)
        );
        let many: Vec<_> = (1..=9).map(|n| format!("/ip4/203.0.113.7/tcp/{n}")).collect();
        let many = saved(1, &many.iter().map(String::as_str).collect::<Vec<_>>());
        assert_eq!(from_text(&to_text(&[many])).peers[0].addrs.len(), limits::SAVED_ADDRESSES);
    }

    #[test]
    fn the_longest_possible_file_is_read_completely() {
        // The longest text of a multiaddr with so many bytes: hexadecimal groups and base58.
        let relay = peer(1000);
        let circuit = |n: usize| {
            format!("/ip6/2001:db8:aaaa:bbbb:cccc:dddd:eeee:{n:x}/udp/40001/quic-v1/p2p/{relay}/p2p-circuit")
        };
        let all: Vec<_> = (0..limits::SAVED_PEERS as u64)
            .map(|n| {
                let addrs: Vec<_> = (0xf000..0xf000 + limits::SAVED_ADDRESSES).map(circuit).collect();
                SavedPeer {
                    missed: u32::MAX,
                    ..saved(n, &addrs.iter().map(String::as_str).collect::<Vec<_>>())
                }
            })
            .collect();
        let text = to_text(&all);
        assert!(text.len() as u64 <= limits::SAVED_FILE_BYTES, "{} bytes", text.len());
        assert_eq!(from_text(&text), Contents { peers: all, skipped: 0 });
    }

    #[test]
    fn a_book_is_saved_soon_then_rarely_and_only_after_changes() {
        let (start, mut schedule) = (Instant::now(), SaveSchedule::default());
        let after = |seconds| start + Duration::from_secs(seconds);
        schedule.note(0, start);
        assert_eq!(schedule.due(), None, "an empty book");
        schedule.note(1, start);
        schedule.note(2, after(50));
        assert_eq!(schedule.due(), Some(start + limits::SAVE_FIRST), "a later change does not postpone it");
        schedule.saved(after(60));
        assert!(!schedule.is_changed());
        schedule.note(2, after(4000));
        assert_eq!(schedule.due(), None);
        schedule.note(3, after(100));
        assert!(schedule.is_changed());
        assert_eq!(schedule.due(), Some(after(60) + limits::SAVE_EVERY));
        schedule.saved(after(3800));
        schedule.note(5, after(9000));
        assert_eq!(schedule.due(), Some(after(9000) + limits::SAVE_FIRST));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(effort(64, 256)))]

        #[test]
        fn any_text_is_read(text: String, lines: Vec<String>) {
            from_text(&text);
            let contents = from_text(&format!("{HEADER}\n{}", lines.join("\n")));
            prop_assert!(contents.peers.is_empty());
        }

        #[test]
        fn a_damaged_file_is_read(at: prop::sample::Index, byte: u8, end: prop::sample::Index) {
            let mut bytes = to_text(&two()).into_bytes();
            let at = at.index(bytes.len());
            bytes[at] = byte;
            bytes.truncate(end.index(bytes.len()));
            let contents = from_text(&String::from_utf8_lossy(&bytes));
            prop_assert!(contents.peers.len() <= 3);
        }
    }
}
