//! `interop`: warren in a plain room with another implementation, over loopback TCP or QUIC, on a local network
//! where they find each other by mDNS, or behind NATs and through relays.
//!
//! Each side dials once. Both must see the other join, and hear its message exactly once, from the right author and
//! under the sender's message ID. js-libp2p punches only over QUIC, and closes the relayed connection at once, so the
//! lines that it loses then are counted and fail nothing.

mod circuits;
mod lan;
mod line;
mod mesh;
mod pair;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use argh::FromArgs;
use warren_lab::node::{Node, PROMPTLY};
use warren_lab::program::{self, Carrier, Data, Kind, Profile, Program};
use warren_lab::table::{Limit, aim};
use warren_lab::tally::warm_up;
use warren_lab::{Lab, Launch, home, verdict};

/// A message between two implementations may have to wait for a mesh to form.
const DELIVERY: Duration = Duration::from_secs(15);

/// How soon two on one network should have found each other, counted from when the later one listens.
const FIND: Duration = Duration::from_secs(2);

/// Checks that warren and another libp2p implementation hear each other in a plain room.
#[derive(FromArgs)]
#[argh(subcommand, name = "interop")]
pub(crate) struct Args {
    /// the other implementation: rust (the reference peer) or js
    #[argh(option)]
    peer: String,
    /// warren to check (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
    /// reference peer (default: built)
    #[argh(option)]
    reference: Option<PathBuf>,
    /// the JavaScript peer's script, for --peer js
    #[argh(option)]
    script: Option<PathBuf>,
    /// meet over /quic-v1 instead of TCP
    #[argh(switch)]
    quic: bool,
    /// find each other by mDNS, in a network of namespaces, for which it takes root
    #[argh(switch)]
    mdns: bool,
    /// meet behind NATs through relays of either side, and punch by DCUtR, for which it takes root and nftables
    #[argh(switch)]
    relay: bool,
    /// lines of three, whose ends are connected with the one in the middle only
    #[argh(switch)]
    line: bool,
    /// lines of text of each length that each says in --line (default 200)
    #[argh(option, default = "200")]
    count: usize,
    /// a mesh of 20 nodes: 12 warrens, and 4 of each other implementation
    #[argh(switch)]
    mesh: bool,
    /// how long those of --mesh talk (default 10)
    #[argh(option, default = "10.0")]
    minutes: f64,
    /// in --mesh the others make IDs of messages as they do by default, not of the data
    #[argh(switch)]
    own_ids: bool,
    /// put the reference peer in warren's place, to try the check itself
    #[argh(switch)]
    without_warren: bool,
    /// directory for logs of all programs of --relay, which then say what they do and why
    #[argh(option)]
    logs: Option<PathBuf>,
    /// build with the profiles for measuring, which others may have built already, instead of dev
    #[argh(switch)]
    measured: bool,
}

/// What another implementation does with messages, and how that differs from warren's plain rooms.
#[derive(Clone, Copy, Default)]
struct Gossip {
    /// Messages have no author and no signature (StrictNoSign), as in warren's own rooms.
    is_unsigned: bool,
    /// A message's ID is what the implementation makes it by default, not the SHA-256 of the data.
    has_own_ids: bool,
    /// Its mesh is empty: it offers messages by IHAVE and forwards none by itself.
    is_lazy: bool,
}

impl Gossip {
    /// A node on loopback that connects to those only whom it is told, or who connect to it.
    fn launch(self, program: &Program, name: &str, carrier: Carrier, seed: u64) -> Launch {
        let launch = program.local(name, carrier, seed);
        if program.is_warren() {
            return launch.arg("--no-discovery");
        }
        launch
            .switch("--unsigned", self.is_unsigned)
            .switch("--own-ids", self.has_own_ids)
            .each("--fan-out", self.is_lazy.then_some("0"))
    }
}

pub(crate) fn run(args: Args) -> Result<()> {
    let obstacle = match () {
        () if args.relay => home::obstacle(),
        () if args.mdns => Lab::obstacle(),
        () => None,
    };
    verdict::require(obstacle)?;
    let profile = if args.measured { Profile::Measured } else { Profile::Dev };
    let peer = match args.peer.as_str() {
        "rust" => program::reference(args.reference.clone(), profile)?,
        "js" => Program { kind: Kind::Js, path: args.script.context("--peer js needs --script")? },
        other => bail!("`{other}` is no known peer: use rust or js"),
    };
    let subject = if args.without_warren {
        program::reference(args.reference.clone(), profile)?
    } else {
        program::warren(args.warren, Data::Plain, profile)?
    };
    let carrier = if args.quic { Carrier::Quic } else { Carrier::Tcp };
    let failures = match () {
        () if args.relay => circuits::run(&peer, &subject, args.logs.as_deref())?,
        () if args.mdns => [(false, true), (false, false), (true, true), (true, false)]
            .map(|(dials, is_first)| find(&peer, &subject, dials, is_first))
            .iter()
            .sum(),
        () if args.line => line::run(&peer, &subject, carrier, args.count),
        () if args.mesh => {
            let others = [&program::reference(args.reference, profile)?, &peer];
            let gossip = Gossip { has_own_ids: args.own_ids, ..Gossip::default() };
            mesh::run(&subject, others, gossip, carrier, args.minutes)
        }
        () => meet(&peer, &subject, carrier) + meet(&subject, &peer, carrier),
    };
    ensure!(failures == 0, "{failures} checks failed");
    Ok(())
}

/// Lets the two find each other on a network of their own. Unless the peer `dials` too, the connection is warren's
/// finding; that the peer finds warren it says. Prints a line per check and returns how many failed.
fn find(peer: &Program, subject: &Program, dials: bool, is_first: bool) -> usize {
    let (first, later) = if is_first { (peer, subject) } else { (subject, peer) };
    let title = format!(
        "{} comes to {}, {} dials",
        later.kind,
        first.kind,
        if dials { "each" } else { "only warren" }
    );
    let found = Lab::new().and_then(|lab| {
        let [one, two] = lan::machines(&lab)?;
        let mut first = lan::start(first, &one, dials)?;
        first.listening()?;
        let mut later = lan::start(later, &two, dials)?;
        let from = later.wait_for("listening")?.at;
        let (peer, warren) = if is_first { (&mut first, &mut later) } else { (&mut later, &mut first) };
        let result = found_each_other(peer, warren, from);
        first.stop()?;
        later.stop()?;
        result
    });
    verdict::tell(&title, found)
}

fn found_each_other(peer: &mut Node, warren: &mut Node, from: Instant) -> Result<String> {
    let (them, us) = (peer.peer()?, warren.peer()?);
    let found = peer.about("found", &us, PROMPTLY)?.at;
    let ours = warren.about("peer_connected", &them, PROMPTLY)?.at;
    let theirs = peer.about("peer_connected", &us, PROMPTLY)?.at;
    let [found, ours, theirs] = [found, ours, theirs].map(|at| at.saturating_duration_since(from));
    let ms = |time: Duration| time.as_millis();
    let times =
        format!("the peer found warren after {} ms, connected {} and {} ms", ms(found), ms(theirs), ms(ours));
    aim(
        "meeting by mDNS",
        found.max(ours).max(theirs).as_secs_f64(),
        " s",
        Limit::AtMost(FIND.as_secs_f64()),
    );
    Ok(times)
}

/// Lets one dial the other and each say something. Prints a line per check and returns how many failed.
fn meet(dialer: &Program, listener: &Program, carrier: Carrier) -> usize {
    let title = format!("{} dials {} over {carrier}", dialer.kind, listener.kind);
    let tell =
        |what: &str, done: Result<()>| verdict::tell(&title, done.context(what.to_owned()).map(|()| what));
    let mut nodes = match connect(dialer, listener, carrier) {
        Ok(nodes) => nodes,
        Err(error) => return tell("connected", Err(error)),
    };
    let mut failures = tell("connected, both in the room", Ok(()));
    for _ in 0..2 {
        let [from, to] = &mut nodes;
        failures +=
            tell(&format!("{} says, {} hears once", from.name(), to.name()), exchange(from, to, "hello"));
        nodes.reverse();
    }
    if dialer.kind == Kind::Js {
        let [left, right @ ..] = &mut nodes;
        let heard = left.ask("replace").and_then(|_| warm_up(left, right));
        failures += tell("it is heard after it has replaced its connection", heard);
    }
    failures + tell("both end", nodes.into_iter().try_for_each(Node::stop))
}

fn connect(dialer: &Program, listener: &Program, carrier: Carrier) -> Result<[Node; 2]> {
    let mut right = listener.local("listener", carrier, 1).start()?;
    let mut left = dialer.local("dialer", carrier, 2).bootstrap([right.listening()?]).start()?;
    for node in [&mut left, &mut right] {
        let connected = node.wait_for("peer_connected")?;
        ensure!(carrier.carries(connected.str("addr")), "not over {carrier}: {connected}");
        node.members(1)?;
    }
    Ok([left, right])
}

/// Has one say something that the other one must hear exactly once, as from its author. What is said is made of
/// `occasion`, another one each time: the same text again would be the same message.
fn exchange(from: &mut Node, to: &mut Node, occasion: &str) -> Result<()> {
    let (text, last) =
        (format!("{occasion}, héllo from {}", from.name()), format!("{occasion}, over, {}", from.name()));
    let (author, sent) = (from.peer()?, from.send(&text)?);
    let heard = to.hear(&text, DELIVERY)?;
    ensure!(heard.str("peerId") == author, "heard as from {}, was {author}", heard.str("peerId"));
    ensure!(
        heard.str("messageId") == sent.str("messageId") && !heard.str("messageId").is_empty(),
        "sent as message {}, heard as {}",
        sent.str("messageId"),
        heard.str("messageId")
    );
    // A later message is the fence behind which a second copy of the first would have been seen.
    from.send(&last)?;
    to.hear(&last, DELIVERY)?;
    let again = to.messages(&text).len();
    ensure!(again == 0, "heard {} times", again + 1);
    ensure!(from.messages(&text).is_empty(), "the sender heard itself");
    Ok(())
}
