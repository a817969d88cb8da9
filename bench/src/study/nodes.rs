//! The nodes and their network: each lives in a namespace of its own, behind a cable to a router or behind a NAT.

use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result, anyhow};
use warren_lab::home::Home;
use warren_lab::impairment::{self, Impairment, LinkEmulator};
use warren_lab::kind::Kind;
use warren_lab::node::{Node, PROMPTLY};
use warren_lab::observer::Observer;
use warren_lab::process::{self, Usage};
use warren_lab::program::{Carrier, PORT, Program};
use warren_lab::running::Running;
use warren_lab::wait::eventually;
use warren_lab::{Cable, Counters, Host, World};

use super::mqtt::Client;
use super::observer::Account;
use super::plan::{Cell, Subject, Transport, Tuning, Workload};

/// Where nodes tell their metrics, each on its own loopback interface.
pub(super) const METRICS: u16 = 9464;

/// Whom a reference peer dials, which has nobody to discover others for it.
const DIALS: usize = 4;

/// Who stays behind all of them: the network of the fixed point or the broker.
const FIXED: u16 = 1;

/// How the Internet is impaired.
pub(super) enum Emulation {
    /// netem, on each cable.
    Kernel,
    /// The router's own: a thread of this process.
    Router(LinkEmulator),
}

/// Programs that are not built anew for each cell.
pub(super) struct Programs {
    pub(super) warren: Program,
    pub(super) reference: Option<Program>,
    pub(super) broker: Option<PathBuf>,
}

/// Who talks in a cell.
enum Voice {
    Node(Box<Node>),
    Client(Client),
}

/// The fields are in the order in which they go: processes first.
pub(super) struct Nodes {
    voices: Vec<Option<Voice>>,
    /// Of all nodes, also of those that are away.
    pub(super) observers: Vec<Observer<Account>>,
    fixed: Option<Node>,
    broker: Option<Running>,
    /// Addresses of the fixed point.
    bootstrap: Vec<String>,
    fixed_place: Home,
    places: Vec<Home>,
    pub(super) emulation: Emulation,
    impairment: Impairment,
    world: World,
}

/// A process to be watched.
pub(super) struct Spot {
    pub(super) node: usize,
    pub(super) host: Host,
    pub(super) pid: u32,
}

/// What a node has used up so far. Of a broker's client only the traffic is its own.
#[derive(Clone, Copy, Default)]
pub(super) struct Load {
    pub(super) traffic: Counters,
    pub(super) usage: Usage,
}

impl Nodes {
    /// Hosts and cables, and no process yet.
    pub(super) fn new(warren: &Program, work: &Workload, impairment: Impairment, nat: bool) -> Result<Self> {
        let world = World::new(warren, None)?;
        let kinds = if nat { work.homes() } else { vec![Kind::Public; usize::from(work.nodes)] };
        let fixed_place = world.home(Kind::Public, "fixed", FIXED)?;
        let place = |(number, kind): (u16, Kind)| world.home(kind, &format!("n{number}"), number + 2);
        let places = (0..).zip(kinds).map(place).collect::<Result<Vec<_>>>()?;
        // A NAT's own interfaces are not those that netem would be set on.
        let kernel = !nat && fixed_place.uplink.impair(&impairment).is_ok();
        let emulation = match kernel {
            true => {
                fixed_place.uplink.restore()?;
                Emulation::Kernel
            }
            false => Emulation::Router(world.lab.emulate(impairment)?),
        };
        let count = places.len();
        Ok(Nodes {
            voices: (0..count).map(|_| None).collect(),
            observers: vec![Observer::default(); count],
            fixed: None,
            broker: None,
            bootstrap: Vec::new(),
            fixed_place,
            places,
            emulation,
            impairment,
            world,
        })
    }

    /// The Internet is impaired from now on, or not any more. With the same seed it is so in the same way each time,
    /// where the router does it.
    pub(super) fn impair(&self, on: bool) -> Result<()> {
        match &self.emulation {
            Emulation::Router(emulator) => {
                emulator.set(self.impairment);
                self.world.lab.detour(on)
            }
            Emulation::Kernel => {
                let cables = self.places.iter().chain([&self.fixed_place]).map(|place| &place.uplink);
                cables
                    .into_iter()
                    .try_for_each(|cable| if on { cable.impair(&self.impairment) } else { cable.restore() })
            }
        }
    }

    /// What the router's thread has done so far.
    pub(super) fn line(&self) -> Option<impairment::Stats> {
        match &self.emulation {
            Emulation::Router(emulator) => Some(emulator.stats()),
            Emulation::Kernel => None,
        }
    }

    /// The hosts of a node and of the fixed point, and the latter's address: for a look at the way between them.
    pub(super) fn ends(&self) -> (&Host, &Host, Ipv4Addr) {
        (&self.places[0].host, &self.fixed_place.host, self.fixed_place.ip())
    }

    pub(super) fn kinds(&self) -> Vec<Kind> {
        self.places.iter().map(|place| place.kind).collect()
    }

    /// Starts everybody. All are on their way when this returns, nobody needs to have met anybody.
    pub(super) fn start(&mut self, cell: &Cell, work: &Workload, programs: &Programs) -> Result<()> {
        self.observers = (0..self.places.len()).map(|_| Observer::default()).collect();
        match cell.subject {
            Subject::Warren(transport) => {
                self.start_fixed_point(transport)?;
                (0..self.places.len()).try_for_each(|node| self.start_warren(node, cell))
            }
            Subject::Reference(carrier) => self.start_references(carrier, None, work, programs),
            Subject::Tuned(carrier, tuning) => self.start_references(carrier, Some(tuning), work, programs),
            Subject::Broker => {
                let program = programs.broker.as_ref().context("there is no mosquitto")?;
                self.start_broker(program)
            }
        }
    }

    /// Ends a node without a word.
    pub(super) fn kill(&mut self, node: usize) {
        drop(self.voices[node].take());
        self.observers[node].account().forget();
    }

    /// Ends everybody.
    pub(super) fn stop(&mut self) {
        self.voices.iter_mut().for_each(|voice| drop(voice.take()));
        self.fixed = None;
        self.broker = None;
    }

    /// A node says something, if it is there. Whether it was.
    pub(super) fn say(&mut self, node: usize, text: &str) -> Result<bool> {
        match &mut self.voices[node] {
            Some(Voice::Node(node)) => node.line(&format!("send {text}"))?,
            Some(Voice::Client(client)) => client.publish(text)?,
            None => return Ok(false),
        }
        Ok(true)
    }

    /// What a node answers to a bare command.
    pub(super) fn ask(&mut self, node: usize, what: &str) -> Result<serde_json::Value> {
        match &mut self.voices[node] {
            Some(Voice::Node(node)) => node.ask(what),
            _ => Err(anyhow!("node {node} is not there")),
        }
    }

    /// All that can be watched: nodes that are there, or the broker as node 0.
    pub(super) fn spots(&self) -> Vec<Spot> {
        if let Some(broker) = &self.broker {
            return vec![Spot { node: 0, host: self.fixed_place.host.clone(), pid: broker.0.id() }];
        }
        let spot = |(node, voice): (usize, &Option<Voice>)| match voice {
            Some(Voice::Node(process)) => {
                Some(Spot { node, host: self.places[node].host.clone(), pid: process.pid() })
            }
            _ => None,
        };
        self.voices.iter().enumerate().filter_map(spot).collect()
    }

    /// What each node has used up, the broker beside node 0.
    pub(super) fn loads(&self) -> Result<Vec<Load>> {
        let cables: Vec<&Cable> = self.places.iter().map(|place| &place.uplink).collect();
        let traffic = self.world.lab.counters(&cables)?;
        let mut loads: Vec<Load> =
            traffic.into_iter().map(|traffic| Load { traffic, usage: Usage::default() }).collect();
        for spot in self.spots() {
            loads[spot.node].usage = process::usage(spot.pid)?;
        }
        Ok(loads)
    }

    fn start_fixed_point(&mut self, transport: Transport) -> Result<()> {
        let relay = self.world.warren.launch("the fixed point", &["relay", "--no-ipv6"]).seed(100_000);
        let (node, [quic, tcp]) = relay.on(&self.fixed_place.host).start_public()?;
        self.bootstrap = match transport {
            Transport::Tcp => vec![tcp],
            Transport::Quic => vec![quic],
            Transport::Mixed | Transport::Both => vec![quic, tcp],
        };
        self.fixed = Some(node);
        Ok(())
    }

    /// Starts a warren, with what an earlier one of this cell has left in its state directory.
    pub(super) fn start_warren(&mut self, node: usize, cell: &Cell) -> Result<()> {
        let Subject::Warren(transport) = cell.subject else { return Err(anyhow!("{cell} has no warrens")) };
        let only = match transport {
            Transport::Quic => Some(Carrier::Quic),
            Transport::Tcp => Some(Carrier::Tcp),
            Transport::Mixed if node % 2 == 1 => Some(Carrier::Tcp),
            Transport::Mixed | Transport::Both => None,
        };
        let member =
            self.world.member(&self.places[node].host, &format!("{cell}-n{node}"), "study", node as u64 + 1);
        // With one family of addresses, as the reference has it.
        let member = member
            .args(["--no-ipv6", "--metrics", &format!("127.0.0.1:{METRICS}")])
            .args(only.map(Carrier::only))
            .bootstrap(self.bootstrap.iter().filter(|addr| only.is_none_or(|only| only.carries(addr))));
        self.voices[node] = Some(Voice::Node(member.tap(self.observers[node].tap()).start()?.into()));
        Ok(())
    }

    /// Each dials some of those before it, which must listen by then.
    fn start_references(
        &mut self,
        carrier: Carrier,
        tuning: Option<Tuning>,
        work: &Workload,
        programs: &Programs,
    ) -> Result<()> {
        let program = programs.reference.as_ref().context("there is no reference peer")?;
        let mut addrs: Vec<String> = Vec::new();
        let dials = tuning.map_or(DIALS, |tuning| tuning.sweep().dials(DIALS));
        for (node, dials) in work.dials(dials).into_iter().enumerate() {
            let place = &self.places[node];
            let words = ["run", "--listen", &carrier.listen(place.ip(), PORT), "--room", "study"];
            let launch = program
                .launch(&format!("reference {node}"), &words)
                .seed(node as u64 + 1)
                .args(tuning.into_iter().flat_map(Tuning::options))
                .bootstrap(dials.iter().map(|other| &addrs[usize::from(*other)]));
            let mut started = launch.on(&place.host).tap(self.observers[node].tap()).start()?;
            addrs.push(started.listening()?);
            self.voices[node] = Some(Voice::Node(started.into()));
        }
        Ok(())
    }

    fn start_broker(&mut self, program: &Path) -> Result<()> {
        let (host, ip) = (&self.fixed_place.host, self.fixed_place.ip());
        let config = self.world.scratch.path("mosquitto.conf");
        // As root it would become a user that may not exist.
        let lines = format!(
            "listener {PORT} {ip}\nallow_anonymous true\npersistence false\nset_tcp_nodelay true\nuser root\nlog_type none\n"
        );
        std::fs::write(&config, lines).with_context(|| format!("cannot write {}", config.display()))?;
        self.broker =
            Some(Running::start(host.command(program).arg("-c").arg(&config).stderr(Stdio::null()))?);
        let addr = SocketAddr::from((ip, PORT));
        eventually(PROMPTLY, || host.on(|| TcpStream::connect(addr).context("mosquitto does not listen")))?;
        for (node, place) in self.places.iter().enumerate() {
            let (observer, name) = (self.observers[node].clone(), format!("n{node}"));
            let client = place.host.on(|| Client::new(addr, &name, observer))?;
            self.voices[node] = Some(Voice::Client(client));
        }
        Ok(())
    }
}
