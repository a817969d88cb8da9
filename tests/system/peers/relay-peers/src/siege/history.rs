//! What a hostile member of a room does where members compare their histories.
//!
//! ```text
//!   Hello, Hello, then Step after Step, each behind its length
//!
//!   message Hello { string room = 1; bytes nonce = 2; }
//!   message Step  { bytes ranges = 1; bytes wanted = 2; bytes envelopes = 3; uint32 handled = 4; }
//! ```
//! In `envelopes` each stands behind its length in two bytes.
//!
//! Ranges are those of negentropy: 0x61, then for each its end (a time, a length and a part of an ID), 1 and a
//! fingerprint of 16 bytes, or 2, a number and as many IDs.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use futures::StreamExt;
use futures::io::{AsyncReadExt, AsyncWriteExt};
use libp2p::{Stream, StreamProtocol};
use tokio::time::{sleep, timeout};

use super::{Done, Site};
use crate::meshsub::{field, join_from};
use crate::peer::{read, write};

const HISTORY: StreamProtocol = StreamProtocol::new("/warren/history/1.0.0");

/// What a node takes in one step, about.
const STEP_BYTES: usize = 180 * 1024;

/// Messages without a byte in one step.
const EMPTY: usize = 120_000;

/// Ranges in one step, as many as a node takes, and IDs of messages that do not exist.
const RANGES: usize = 1700;
const IDS: usize = 1000;

/// A node waits this long for a step, so this peer takes nearly as long.
const SLOW: Duration = Duration::from_secs(13);

/// What takes longer has failed.
const PATIENCE: Duration = Duration::from_secs(20);

/// Between two exchanges.
const PAUSE: Duration = Duration::from_millis(100);

/// What a peer does in the exchanges that it begins.
#[derive(Clone, Copy)]
enum Kind {
    /// Ranges that are made up, as often as the node answers.
    Ranges,
    /// Steps full of empty messages.
    Empty,
    /// The messages of one batch after the other.
    Entries,
    /// Nothing, as long as the node waits.
    Silence,
}

const KINDS: [Kind; 4] = [Kind::Entries, Kind::Ranges, Kind::Empty, Kind::Silence];

/// Joins the room, begins one exchange after the other, and takes part in those that the node begins.
pub(super) async fn compare(number: u32, site: &Site, done: &Done) -> Result<()> {
    let IpAddr::V4(from) = site.address() else { bail!("no IPv4 address") };
    let (mut peer, _stream) = join_from(from, &site.addr, &site.room).await?;
    let mut begun = peer.control.accept(HISTORY)?;
    let is_slow = number.is_multiple_of(2);
    let answer = async {
        while let Some((_, stream)) = begun.next().await {
            tokio::spawn(async move { drop(mislead(stream, is_slow).await) });
        }
    };
    let kind = KINDS[number as usize % KINDS.len()];
    // Tasks of one kind have different batches.
    let mut batch = number as usize / KINDS.len();
    let ask = async {
        loop {
            // The node refuses some.
            let stream = timeout(PATIENCE, peer.control.open_stream(site.node, HISTORY)).await;
            let stream = stream.context("no stream")?.context("the node has had enough")?;
            let _ = timeout(3 * PATIENCE, begin(stream, kind, batch, site, done)).await;
            batch += site.tasks as usize / KINDS.len();
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        () = answer => Ok(()),
        ended = ask => ended,
    }
}

/// One exchange of this peer.
async fn begin(mut stream: Stream, kind: Kind, batch: usize, site: &Site, done: &Done) -> Result<()> {
    write(&mut stream, &hello(&site.room)).await?;
    read(&mut stream).await?;
    done.add(1);
    match kind {
        Kind::Ranges => loop {
            write(&mut stream, &field(1, &made_up_ranges())).await?;
            read(&mut stream).await?;
            done.add(1);
        },
        Kind::Empty => loop {
            write(&mut stream, &field(3, &[0, 0].repeat(EMPTY))).await?;
            read(&mut stream).await?;
        },
        Kind::Entries => {
            let batch = &site.entries[batch % site.entries.len().max(1)];
            let mut step = Vec::new();
            for entry in batch {
                if step.len() + entry.len() > STEP_BYTES {
                    write(&mut stream, &field(3, &std::mem::take(&mut step))).await?;
                    read(&mut stream).await?;
                }
                step.extend((entry.len() as u16).to_be_bytes());
                step.extend(entry);
                done.add(1);
            }
            write(&mut stream, &field(3, &step)).await?;
            read(&mut stream).await?;
        }
        Kind::Silence => {
            // The beginning of a step.
            stream.write_all(&[0x80]).await?;
            stream.flush().await?;
            stream.read_to_end(&mut Vec::new()).await?;
        }
    }
    Ok(stream.close().await?)
}

/// One exchange that the node begins: it is told of messages that do not exist, and waits for them.
async fn mislead(mut stream: Stream, is_slow: bool) -> Result<()> {
    read(&mut stream).await?;
    write(&mut stream, &hello("")).await?;
    read(&mut stream).await?;
    let ids: Vec<u8> = (0..IDS * 32).map(|_| fastrand::u8(..)).collect();
    let ranges = [&[0x61, 0, 0, 2, 0x80 | (IDS >> 7) as u8, IDS as u8 & 0x7f][..], &ids].concat();
    write(&mut stream, &field(1, &ranges)).await?;
    loop {
        read(&mut stream).await?;
        if is_slow {
            sleep(SLOW).await;
        }
        // One of them is dealt with.
        write(&mut stream, &[0x20, 1]).await?;
    }
}

/// Ranges of a millisecond each, up to now, whose fingerprints are wrong.
fn made_up_ranges() -> Vec<u8> {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let first = now.as_millis() as u64 - RANGES as u64;
    let mut ranges = vec![0x61];
    ranges.extend((0..7).rev().map(|digit| (first >> (7 * digit)) as u8 | if digit > 0 { 0x80 } else { 0 }));
    for number in 0..RANGES {
        // The end is a millisecond after the last one.
        ranges.extend((number > 0).then_some(2));
        ranges.extend([0, 1]);
        ranges.extend((0..16).map(|_| fastrand::u8(..)));
    }
    ranges
}

fn hello(room: &str) -> Vec<u8> {
    [field(1, room.as_bytes()), field(2, &[7; 16])].concat()
}
