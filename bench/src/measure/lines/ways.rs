//! The programs that lead from the client to two ports of the server.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use warren_lab::node::Node;
use warren_lab::process;
use warren_lab::program::{Carrier, Program};
use warren_lab::running::{Running, output};
use warren_lab::wait::eventually;

use super::hosts::{CLIENT, Hosts, Machine, SERVER};
use super::traffic::PATIENCE;

pub(super) const BULK_PORT: u16 = 4501;
pub(super) const ECHO_PORT: u16 = 4502;
const PORTS: [u16; 2] = [BULK_PORT, ECHO_PORT];

pub(super) struct Programs {
    pub(super) warren: PathBuf,
    pub(super) dumbpipe: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    Bare,
    Warren,
    WarrenTcp,
    Ssh,
    WireGuard,
    Dumbpipe,
}

/// A way that is open for as long as this lives.
pub(super) struct Passage {
    /// Where the client connects.
    pub(super) ip: Ipv4Addr,
    /// The processes that carry the bytes, the client's first.
    pub(super) measured: Vec<u32>,
    programs: Vec<Running>,
    _nodes: Option<Nodes>,
}

impl Way {
    pub(super) const ALL: [(&str, Way); 6] = [
        ("bare", Way::Bare),
        ("warren", Way::Warren),
        ("warren-tcp", Way::WarrenTcp),
        ("ssh", Way::Ssh),
        ("wireguard", Way::WireGuard),
        ("dumbpipe", Way::Dumbpipe),
    ];

    pub(super) fn open(self, hosts: &Hosts, programs: &Programs) -> Result<Passage> {
        match self {
            Way::Bare => Ok(Passage::new(SERVER, Vec::new())),
            Way::Warren => warren(hosts, programs, Carrier::Quic),
            Way::WarrenTcp => warren(hosts, programs, Carrier::Tcp),
            Way::Ssh => ssh(hosts),
            Way::WireGuard => wireguard(hosts),
            Way::Dumbpipe => dumbpipe(hosts, programs),
        }
    }
}

impl Passage {
    fn new(ip: Ipv4Addr, programs: Vec<Running>) -> Self {
        let measured = programs.iter().map(|program| program.0.id()).collect();
        Passage { ip, measured, programs, _nodes: None }
    }

    /// That of its processes and their descendants so far.
    pub(super) fn cpu(&self) -> Result<Duration> {
        let (mut pids, mut sum) = (self.measured.clone(), Duration::ZERO);
        while let Some(pid) = pids.pop() {
            sum += process::usage(pid)?.cpu;
            let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"))?;
            pids.extend(children.split_whitespace().filter_map(|word| word.parse::<u32>().ok()));
        }
        Ok(sum)
    }
}

/// Two connected nodes with a router's budget. The client may use the server's ports, and send files to its `inbox`.
pub(super) struct Nodes {
    client: Node,
    server: Node,
    pub(super) server_id: String,
}

impl Nodes {
    pub(super) fn start(hosts: &Hosts, programs: &Programs, carrier: Carrier) -> Result<Self> {
        let [client_id, server_id] = [&hosts.client, &hosts.server]
            .map(|machine| output(hosts.command(machine, &programs.warren).args(["id", "--short"])));
        let (client_id, server_id) = (client_id?.trim().to_owned(), server_id?.trim().to_owned());
        let run = |name, machine: &Machine, ip| {
            let words =
                ["run", "--room", "line", "--keep-bytes", "4M", "--listen", &carrier.listen(ip, 4001)];
            let launch = Program::warren(&programs.warren).launch(name, &words).on(&machine.host);
            let launch = launch.change(|command| machine.at_home(command)).state(machine.home.join("warren"));
            launch.option("--control", machine.home.join("control"))
        };
        let inbox = hosts.server.home.join("inbox");
        fs::create_dir(&inbox)?;
        let mut server = run("server", &hosts.server, SERVER)
            .each("--allow-forward", PORTS.map(|port| format!("{port} from {client_id}")))
            .option("--accept-files", format!("from {client_id} to {}", inbox.display()))
            .start()?;
        let mut client = run("client", &hosts.client, CLIENT).bootstrap([server.listening()?]).start()?;
        client.members(1)?;
        server.members(1)?;
        Ok(Nodes { client, server, server_id })
    }
}

fn warren(hosts: &Hosts, programs: &Programs, carrier: Carrier) -> Result<Passage> {
    let nodes = Nodes::start(hosts, programs, carrier)?;
    let mut passage = Passage::new(Ipv4Addr::LOCALHOST, Vec::new());
    for port in PORTS {
        let mut forward = hosts.command(&hosts.client, &programs.warren);
        forward.args(["forward", &port.to_string(), &format!("{}:{port}", nodes.server_id)]);
        passage.programs.push(Running::start(&mut forward)?);
    }
    // `forward` hands its socket to the node, and carries nothing.
    Ok(Passage { measured: vec![nodes.client.pid(), nodes.server.pid()], _nodes: Some(nodes), ..passage })
}

fn ssh(hosts: &Hosts) -> Result<Passage> {
    let (server, config) = warren_lab::ssh::serve(&hosts.server.host, SERVER, &hosts.scratch, "")?;
    let mut client = hosts.command(&hosts.client, "ssh");
    client.args(["-N", "-F"]).arg(config).args(PORTS.map(|port| format!("-L{port}:127.0.0.1:{port}")));
    Ok(Passage::new(Ipv4Addr::LOCALHOST, vec![Running::start(client.arg(SERVER.to_string()))?, server]))
}

/// wireguard-go, since a kernel's own WireGuard has no process whose CPU could be counted.
fn wireguard(hosts: &Hosts) -> Result<Passage> {
    let ends = [(&hosts.client, &hosts.server, SERVER), (&hosts.server, &hosts.client, CLIENT)];
    for (machine, ..) in ends {
        output(
            hosts
                .command(machine, "sh")
                .args(["-ec", "umask 077; wg genkey >secret; wg pubkey <secret >public"]),
        )?;
    }
    let mut programs = Vec::new();
    for (number, (machine, other, there)) in (1..).zip(ends) {
        // The sockets of all namespaces are in one directory, where those of earlier runs may stay.
        let (name, public) = (format!("wg{:08x}", fastrand::u32(..)), other.home.join("public"));
        let mut command = hosts.command(machine, "sh");
        // Debian calls it `wireguard`.
        command.args(["-c", "exec $(command -v wireguard-go || echo wireguard) -f $0 2>/dev/null", &name]);
        programs.push(Running::start(&mut command)?);
        let peer =
            format!("peer $(cat {}) endpoint {there}:51820 allowed-ips 10.46.0.0/24", public.display());
        let set = format!("wg set {name} listen-port 51820 private-key secret {peer}");
        eventually(PATIENCE, || output(hosts.command(machine, "sh").args(["-c", &set])))?;
        hosts.lab.ip(
            &machine.host,
            &[&format!("addr add 10.46.0.{number}/24 dev {name}"), &format!("link set {name} up")],
        )?;
    }
    Ok(Passage::new(Ipv4Addr::new(10, 46, 0, 2), programs))
}

/// It has a pair of processes for each port. They wait some seconds for their relay, to which no route leads.
fn dumbpipe(hosts: &Hosts, programs: &Programs) -> Result<Passage> {
    let mut running = Vec::new();
    for port in PORTS {
        let mut listen = hosts.command(&hosts.server, &programs.dumbpipe);
        listen.args(["listen-tcp", "--host", &format!("127.0.0.1:{port}")]);
        running.push(Running::start(listen.stderr(File::create(hosts.scratch.path(&port.to_string()))?))?);
    }
    for port in PORTS {
        let ticket = eventually(PATIENCE, || {
            let said = fs::read_to_string(hosts.scratch.path(&port.to_string()))?;
            let ticket = said.split_once("connect-tcp ").and_then(|(_, rest)| rest.split_once('\n'));
            ensure!(ticket.is_some(), "dumbpipe prints no ticket, but: {said}");
            Ok(ticket.unwrap_or_default().0.to_owned())
        })?;
        let mut connect = hosts.command(&hosts.client, &programs.dumbpipe);
        connect.args(["connect-tcp", "--addr", &format!("127.0.0.1:{port}"), &ticket]);
        running.push(Running::start(connect.stderr(File::create(hosts.scratch.path("connect"))?))?);
    }
    Ok(Passage::new(Ipv4Addr::LOCALHOST, running))
}
