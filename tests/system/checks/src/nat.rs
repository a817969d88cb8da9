//! `nat`: two nodes behind any two kinds of NAT find each other through a relay, and connect directly if they can.
//!
//! ```text
//!   node a ── gateway ──┐                  ┌── gateway ── node b
//!   192.168.1.2         │                  │              192.168.1.2
//!                  11.0.2.0/24        11.0.3.0/24
//!                       └─── the Internet ─┘            30 ms each way, through a TUN device (lab/src/impairment.rs)
//!                                 │
//!                            11.0.1.0/24
//!                               relay                   the only address that a and b know
//!
//!   cgnat:   node ── gateway ──100.64.0.0/24── carrier's gateway ── the Internet
//!   public:  node ── the Internet
//! ```
//! Everything is a network namespace (`tests/system/lab/src/network.rs`), and each uplink has networks of its own, IPv4 and
//! IPv6. Only `public`, `nat64` and the `ipv6-` kinds have IPv6. Before any experiment a plain UDP reflector,
//! which has two addresses, checks that each NAT does what its name says.
//!
//! `--place` moves the relay into the first home or onto its gateway (`lab/src/relay_site.rs`). Wherever it is, only
//! the port that the manual names is open, unless `--all-ports` is given.
//!
//! With `--names`, the relay has its DNS name as `--external`, and each host has that name in a hosts file of its own.
//!
//! Each meeting has its own networks and relay. Both nodes say ten lines a second, and each line must be heard once.
//! The time to a direct connection counts from the first connection of any kind until both nodes call it direct. The
//! run fails if a pair is direct less often than `nat/kinds.rs` expects, or more often than is possible. Pairs that
//! guess ports may miss in 5 % of their meetings.

mod household;
mod kinds;
mod reach;
mod report;
mod trial;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use argh::FromArgs;
use warren_lab::kind::{self, Kind};
use warren_lab::program::{self, Data, Profile};
use warren_lab::relay_site::Place;
use warren_lab::wait::at_once;
use warren_lab::{World, home, reflector, verdict};

use self::kinds::{Expected, Pair};
use self::trial::{Meetings, Outcome, Trial};

/// Two nodes behind NATs of two kinds, or of each two kinds: do they hear each other, and connect directly?
#[derive(FromArgs)]
#[argh(subcommand, name = "nat")]
pub(crate) struct Args {
    /// kinds of two homes: public, full-cone, address-restricted, port-restricted, symmetric-sequential,
    /// symmetric-random, cgnat, udp-blocked, ipv6-firewall (default: each two of these), two-uplinks, nat64,
    /// ipv6-pinhole, masquerade, remapping
    #[argh(positional)]
    kinds: Vec<Kind>,
    /// where the relay is: outside (default), or in the first home: home, no-hairpin, router; may be repeated
    #[argh(option)]
    place: Vec<Place>,
    /// open all ports of the relay, not only the one that the manual names
    #[argh(switch)]
    all_ports: bool,
    /// how often each pair meets (default 1)
    #[argh(option, default = "1")]
    trials: usize,
    /// one node of each kind, which asks the relay whether it can be dialled, instead of pairs
    #[argh(switch)]
    reachability: bool,
    /// a few pairs only, with the relay in each place
    #[argh(switch)]
    quick: bool,
    /// the homes know the relay as in the guides, by /dns4/NAME/tcp/4001 alone
    #[argh(switch)]
    names: bool,
    /// the homes with a block of ports: block-240, block-256, block-1000, block-2048, map-e, exclusive-240,
    /// exclusive-1000, small-table
    #[argh(switch)]
    blocks: bool,
    /// another warren, such as an older one, for one home of each pair, by turns
    #[argh(option)]
    other: Option<PathBuf>,
    /// only pairs that must become direct every time
    #[argh(switch)]
    plain: bool,
    /// pairs at once (default 4)
    #[argh(option, default = "4")]
    jobs: usize,
    /// one-way delay of the Internet in ms (default 30)
    #[argh(option, default = "30")]
    delay: u64,
    /// seconds that a pair stays together once all is as it shall be, silent but for the first and the last (default 1)
    #[argh(option, default = "1")]
    settle: u64,
    /// file to add one JSON object per meeting to
    #[argh(option)]
    jsonl: Option<PathBuf>,
    /// directory for logs of all nodes, which then say what they do and why
    #[argh(option)]
    logs: Option<PathBuf>,
    /// warren to measure (default: built)
    #[argh(option)]
    warren: Option<PathBuf>,
}

impl Args {
    /// Returns the pairs that are to meet.
    fn pairs(&self) -> Result<Vec<Pair>> {
        if self.quick && self.kinds.is_empty() {
            ensure!(self.place.is_empty(), "--quick chooses the relay's places itself");
        }
        let places = if self.place.is_empty() { &[Place::Outside] } else { &self.place[..] };
        let mut pairs = Vec::new();
        for &place in places {
            pairs.extend(match self.kinds[..] {
                [] if self.quick => kinds::quick(),
                [] if self.blocks => kinds::with_blocks(place),
                [] => kinds::table(place),
                [a, b] => vec![Pair::new(a, b, place)],
                _ => anyhow::bail!("give two kinds of homes, or none for all pairs"),
            });
        }
        for pair in &mut pairs {
            ensure!(pair.is_possible(), "a home of the kind {} cannot have a relay", pair.a);
            pair.has_all_ports |= self.all_ports;
            pair.is_by_name |= self.names;
        }
        pairs.retain(|pair| !self.plain || pair.expected() == Expected::Direct);
        Ok(pairs)
    }
}

pub(crate) fn run(args: Args) -> Result<()> {
    let pairs = args.pairs()?;
    let meetings = pairs.len() * args.trials;
    ensure!(
        (1..=10_000).contains(&meetings),
        "--trials is 1 at least, and all meetings together 10000 at most"
    );
    verdict::require(home::obstacle())?;
    let warren = program::warren(args.warren.clone(), Data::Envelope, Profile::Measured)?;
    let world = World::new(&warren, args.logs.as_deref())?;
    let delay = match world.lab.slow_down(Duration::from_millis(args.delay)) {
        Ok(()) => format!("{} ms each way", args.delay),
        Err(e) => format!("without delay, as it cannot be made: {e:#}"),
    };
    println!("nat: {} pairs, {} meetings of each, {} at once; {delay}", pairs.len(), args.trials, args.jobs);
    let used = kind::all().filter(|kind| pairs.iter().any(|pair| pair.a == *kind || pair.b == *kind));
    reflector::verify(&world.lab, &used.collect::<Vec<_>>(), false)?;
    let settle = Duration::from_secs(args.settle);
    let other =
        args.other.map(|path| program::warren(Some(path), Data::Envelope, Profile::Measured)).transpose()?;
    let meetings = Meetings { world, other, settle };
    if args.reachability {
        return meetings.reachability(args.names);
    }
    let start = Instant::now();
    // By turns, so that whatever else the machine does hits all pairs alike.
    let all: Vec<Pair> = (0..args.trials).flat_map(|_| pairs.iter().copied()).collect();
    let meet = |pairs: &[Pair], first_number: usize| {
        at_once(pairs, args.jobs, |pair, number| {
            let trial = meetings.trial(*pair, first_number + number);
            eprintln!("  {}", report::line(&trial));
            trial
        })
    };
    let mut trials = meet(&all, 0);
    if args.trials == 1 {
        // One miss may be bad luck, but a second one fails the run.
        let is_miss = |trial: &&Trial| {
            matches!(trial.pair.expected(), Expected::Likely(_)) && trial.outcome == Outcome::Relayed
        };
        let missed: Vec<Pair> = trials.iter().filter(is_miss).map(|trial| trial.pair).collect();
        trials.extend(meet(&missed, all.len()));
    }
    println!("{} meetings in {:.0} s\n", trials.len(), start.elapsed().as_secs_f64());
    verdict::record(args.jsonl.as_deref(), &trials)?;
    let failures = report::print(&pairs, &trials);
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}
