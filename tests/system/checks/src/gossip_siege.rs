//! A node that is besieged through gossipsub, by a stranger or by a member: those who talk must not notice.
//!
//! ```text
//!   left ══ middle ══ right        left and right know only the middle; each of the three says a line in turn
//!             ║
//!          hostile                 does one thing, as much of it as the middle takes
//! ```
//!
//! The hostile peer (`tests/system/peers/relay-peers/src/meshsub.rs`) writes its RPCs itself, and returns under a new
//! identity when it gets no more streams. Each attack has new nodes. The run fails if the middle node dies or grows by
//! more than 12 MB, if a line is lost or doubled, or if the slowest line is 1 s later than without an attack. It also
//! fails if the machine is too busy for a verdict: when lines take more than 50 ms (p99) without an attack.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use argh::FromArgs;
use libp2p::identity::Keypair;
use warren_lab::choice::chosen;
use warren_lab::node::{Event, Node};
use warren_lab::program::{Carrier, Data, Profile, ROOM, warren};
use warren_lab::{Launch, relay_peers};

use super::honest::{Honest, Report};
use crate::author::Author;

/// Besiege a node through gossipsub, in each way for a while; fails if it grows, or if honest members suffer.
#[derive(FromArgs)]
#[argh(subcommand, name = "gossip-siege")]
pub(crate) struct Args {
    /// length of each attack (default 30)
    #[argh(option, default = "30")]
    seconds: u64,
    /// this attack only: topics, subscriptions, graft, ihave, iwant, idontwant, halves, nonsense or member (repeatable;
    /// default all)
    #[argh(option)]
    only: Vec<String>,
    /// use this warren instead of building it
    #[argh(option)]
    warren: Option<PathBuf>,
    /// use these relay-peers instead of building them
    #[argh(option)]
    peers: Option<PathBuf>,
}

/// What the hostile peer can do, as `tests/system/peers/relay-peers` calls it, and as people do.
const ATTACKS: [(&str, &str); 9] = [
    ("topics", "garbage on foreign topics"),
    ("subscriptions", "endless subscriptions"),
    ("graft", "GRAFT without end"),
    ("ihave", "IHAVE with made-up IDs"),
    ("iwant", "IWANT of made-up IDs"),
    ("idontwant", "IDONTWANT, IDs of 16 kB"),
    ("halves", "half messages"),
    ("nonsense", "no protobuf"),
    (MEMBER, "a member with 1,000 keys"),
];

/// A valid envelope of 16 kB from each of many authors in turn, 600 times a second.
const MEMBER: &str = "member";
const KEYS: usize = 1000;
const PER_SECOND: u32 = 600;
const TEXT_BYTES: usize = 16_000;

/// Unit: MB. A node that besieged may not grow by more.
const MOST_GROWTH: f64 = 12.0;

/// A line should not be later than this, compared with the time that lines take without an attack.
const LATEST: Duration = Duration::from_millis(50);

/// The hostile peer's time to connect and to send something.
const BEGINNING: Duration = Duration::from_secs(20);

pub(crate) fn run(args: Args) -> Result<()> {
    let attacks = chosen("attack", &args.only, &ATTACKS)?;
    let warren = warren(args.warren.clone(), Data::Envelope, Profile::Measured)?;
    let peers = relay_peers::program(args.peers.clone(), Profile::Measured)?;
    let attacks = attacks.into_iter().map(|(attack, title)| (Some(attack), title));
    let mut report = Report::default();
    for (attack, title) in [(None, "no attack")].into_iter().chain(attacks) {
        report.part(title, |report| {
            let mut honest = Honest::start(Duration::from_secs(args.seconds), |number, name| {
                // The aim for memory is that of a router.
                warren.local(name, Carrier::Tcp, number as u64 + 1).args([
                    "--keep-bytes",
                    "4M",
                    "--no-discovery",
                ])
            })?;
            let mut hostile = attack.map(|attack| hostile(&peers, &honest.addr, attack)).transpose()?;
            let (talk, growth) = (honest.talk()?, honest.growth_mb()?);
            if growth > MOST_GROWTH {
                report.miss(format!("the node grew by {growth:.1} MB, aim <= {MOST_GROWTH} MB"));
            }
            let [mb, streams, identities] = hostile.as_mut().map(done).transpose()?.unwrap_or_default();
            report.judge(
                &honest,
                &talk,
                LATEST,
                &[("MB taken", &mb), ("streams", &streams), ("identities", &identities)],
            )
        });
    }
    report.end()
}

/// The hostile peer, at work. It has a machine of its own elsewhere, so here it gets only the CPU time that the
/// others leave.
fn hostile(peers: &Path, node: &str, attack: &str) -> Result<Node> {
    let nice = Launch::new("the hostile peer", "nice").args(["-n", "10"]).arg(peers);
    let mut hostile = nice.args(["meshsub", "--node", node, "--room", ROOM, "--attack", attack]).start()?;
    if attack == MEMBER {
        // The thread that feeds it ends with it.
        drop(hostile.feed(envelopes()?, Some(Duration::from_secs(1) / PER_SECOND))?);
    }
    // Otherwise this is no siege.
    let begun = |event: &Event| event.is("done") && event.body["bytes"] != 0;
    hostile.wait("that it has begun", BEGINNING, begun)?;
    Ok(hostile)
}

/// What the hostile peer did: megabytes that the node took, streams and identities.
fn done(hostile: &mut Node) -> Result<[u64; 3]> {
    let mut done = None;
    while let Some(news) = hostile.said(|event| event.is("done")) {
        done = Some(["bytes", "streams", "identities"].map(|field| news.body[field].as_u64().unwrap_or(0)));
    }
    let [bytes, streams, identities] = done.context("the hostile peer says nothing")?;
    Ok([bytes / 1_000_000, streams, identities])
}

/// What a member publishes, without end, in hexadecimal digits; each is sealed when it is due.
fn envelopes() -> Result<impl Iterator<Item = String> + Send + 'static> {
    let authors = (0..KEYS).map(|_| Author::with(Keypair::generate_secp256k1(), "mallory"));
    let authors = authors.collect::<Result<Vec<_>>>()?;
    Ok((0..)
        .filter_map(move |number: usize| authors[number % KEYS].say(&format!("{number:x<TEXT_BYTES$}")).ok()))
}
