//! Hostile peers that do anything to a node's protocols except gossipsub (see [`crate::meshsub`]). They have
//! many addresses, in many networks; each attack is bounded by its options and by the time that it is given.

mod connections;
mod history;
mod raw;
mod services;
mod streams;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use argh::{FromArgValue, FromArgs};
use libp2p::{Multiaddr, PeerId};
use serde_json::json;
use tokio::time::{interval, sleep, timeout};

use crate::peer::parts;
use crate::say;

/// Besiege a node in one way. Says what was `done`, twice a second, and ends with the end of input.
#[derive(FromArgs)]
#[argh(subcommand, name = "siege")]
pub(crate) struct Args {
    /// frames, pings, resets, pushes, half-open, whole, handshakes, silence, providers, stun, http, tunnel or history
    #[argh(option)]
    attack: Attack,
    /// the node, with its peer ID
    #[argh(option)]
    node: Multiaddr,
    /// the first address; each further network is the next IPv4 /24
    #[argh(option)]
    from: Ipv4Addr,
    /// networks
    #[argh(option, default = "1")]
    networks: u32,
    /// tasks at once: connections, or whatever the attack consists of
    #[argh(option, default = "1")]
    tasks: u32,
    /// actions per second, where the attack has a pace
    #[argh(option, default = "700")]
    rate: u32,
    /// seconds after which it ends
    #[argh(option)]
    seconds: u64,
    /// a key of the DHT in hexadecimal digits, for `providers`
    #[argh(option, default = "String::new()")]
    key: String,
    /// an address that never answers, for `providers`; or one that serves HTTP, for `http` (repeatable)
    #[argh(option)]
    target: Vec<SocketAddr>,
    /// the room, for `history`
    #[argh(option, default = "String::new()")]
    room: String,
    /// a file of messages, each behind its length in two bytes, with an empty one behind each batch, for `history`
    #[argh(option)]
    entries: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, Eq, FromArgValue)]
enum Attack {
    Frames,
    Pings,
    Resets,
    Pushes,
    #[argh(name = "half-open")]
    HalfOpen,
    Whole,
    Handshakes,
    Silence,
    Providers,
    Stun,
    Http,
    Tunnel,
    History,
}

/// Between two tries of a task that the node has ended. With 512 tasks that are 1,000 connections a second.
const PAUSE: Duration = Duration::from_millis(500);

/// Between two lines about what was done.
const NEWS: Duration = Duration::from_millis(500);

/// How much was done, in units of the attack: frames, streams, connections, records, requests, steps or bytes.
#[derive(Default)]
struct Done(AtomicU64);

impl Done {
    fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }
}

/// The node, and the addresses that the attack comes from.
struct Site {
    addr: Multiaddr,
    node: PeerId,
    tcp: SocketAddr,
    from: Ipv4Addr,
    networks: u32,
    rate: u32,
    key: Vec<u8>,
    targets: Vec<SocketAddr>,
    room: String,
    /// Messages, in batches.
    entries: Vec<Vec<Vec<u8>>>,
    /// Addresses that were used.
    used: AtomicU32,
    tasks: u32,
}

impl Site {
    /// The next address: each network has its turn, and within it each of its machines.
    fn address(&self) -> IpAddr {
        let number = self.used.fetch_add(1, Ordering::Relaxed);
        self.machine(number % self.networks, number / self.networks)
    }

    /// The address of a task that keeps it: the first network has the first tasks.
    fn home(&self, task: u32) -> IpAddr {
        let of_network = self.tasks.div_ceil(self.networks);
        self.machine(task / of_network, task % of_network)
    }

    fn machine(&self, network: u32, number: u32) -> IpAddr {
        Ipv4Addr::from_bits(self.from.to_bits() + (network << 8) + number % 250).into()
    }
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let (node, tcp) = parts(&args.node)?;
    let site = Arc::new(Site {
        addr: args.node,
        node,
        tcp,
        from: args.from,
        networks: args.networks.max(1),
        rate: args.rate.max(1),
        key: crate::meshsub::unhex(&args.key)?,
        targets: args.target,
        room: args.room,
        entries: args.entries.map(batches).transpose()?.unwrap_or_default(),
        used: AtomicU32::new(0),
        tasks: args.tasks,
    });
    let done = Arc::new(Done::default());
    for number in 0..args.tasks {
        let (site, done, attack) = (Arc::clone(&site), Arc::clone(&done), args.attack);
        let besiege = async move {
            loop {
                // The node ends it, and it begins again.
                let _ = attack.play(number, &site, &done).await;
                sleep(PAUSE).await;
            }
        };
        tokio::spawn(timeout(Duration::from_secs(args.seconds), besiege));
    }
    tokio::spawn(async move {
        let mut news = interval(NEWS);
        loop {
            news.tick().await;
            say(json!({"event": "done", "count": done.0.load(Ordering::Relaxed)}));
        }
    });
    crate::meshsub::end_of_input().await
}

fn batches(path: PathBuf) -> Result<Vec<Vec<Vec<u8>>>> {
    let (bytes, mut batches) = (std::fs::read(path)?, vec![Vec::new()]);
    let mut rest = &bytes[..];
    while let Some((length, behind)) = rest.split_first_chunk() {
        let length = u16::from_be_bytes(*length).into();
        let (message, behind) = behind.split_at_checked(length).context("half a message")?;
        match batches.last_mut() {
            Some(batch) if length > 0 => batch.push(message.to_vec()),
            _ => batches.push(Vec::new()),
        }
        rest = behind;
    }
    batches.retain(|batch| !batch.is_empty());
    Ok(batches)
}

impl Attack {
    /// The attack of one task, until the node has enough of it.
    async fn play(self, number: u32, site: &Site, done: &Arc<Done>) -> Result<()> {
        match self {
            Attack::Frames => streams::frames(site, done).await,
            Attack::Pings => streams::pings(site, done).await,
            Attack::Resets => streams::resets(site, done).await,
            Attack::Pushes => streams::pushes(site, done).await,
            Attack::HalfOpen => connections::half_open(number, site, done).await,
            Attack::Whole => connections::whole(number, site, done).await,
            Attack::Handshakes => connections::handshakes(site, done).await,
            Attack::Silence => services::silence(number, site, done).await,
            Attack::Providers => services::provide(site, done).await,
            Attack::Stun => services::stun(site, done).await,
            Attack::Http => services::http(number, site, done).await,
            Attack::Tunnel => services::tunnel(site, done).await,
            Attack::History => history::compare(number, site, done).await,
        }
    }
}
