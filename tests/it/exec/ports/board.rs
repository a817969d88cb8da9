//! A board with every kind of port, in a network of its own, and the programs that use those ports.
//!
//! ```text
//! neighbour ─ 192.168.1.20 ──── 192.168.1.1, .2 ─ board: the nodes pi and dev, and the services
//!             fd00:1::20        fd00:1::1
//! ```

use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::{IpAddr, TcpListener, TcpStream, UdpSocket},
    os::unix::{fs::chown, process::CommandExt},
    process::Command,
    sync::{Arc, Mutex},
    thread,
};

use rustix::process::Signal;
use warren_base::testing::hex;
use warren_lab::{Host, Lab};

use super::super::Machine;
use crate::net::{Dir, LOOPBACK, PATIENCE, Program, quiet, until};

/// The TCP and UDP port of another service of the board. The forwards also lead there, by way of the node `dev`.
pub(super) const SERVICE: u16 = 7000;

/// The options that open the node's own ports. `DEV` stands for the peer ID of `dev`.
const PORT_OPTIONS: [[&str; 2]; 9] = [
    ["--mqtt", "127.0.0.1:1883"],
    ["--mqtt-room", "lab"],
    ["--web", "[::]:8080"],
    ["--metrics", "0.0.0.0:9464"],
    ["--socks", "1080 DEV all-users"],
    ["--forward", "2001 DEV:7000"],
    ["--forward", "0.0.0.0:2002 DEV:7000"],
    ["--forward", "2003 DEV:7000/udp"],
    ["--forward", "[::]:2004 DEV:7000/udp"],
];

/// The arguments of the `warren forward` commands that open further ports.
const FORWARD_COMMANDS: [&str; 3] = ["2005 DEV:7000", "2006 DEV:7000/udp", "--all-users --socks 1081 DEV"];

pub(super) struct Board {
    pub(super) node: Program,
    pub(super) runner: Option<Program>,
    pub(super) neighbour: Host,
    /// The payloads that have arrived at the [`SERVICE`].
    arrived: Arc<Mutex<Vec<String>>>,
    forwards: Vec<Program>,
    dev: Machine,
    home: Home,
}

/// The files and the options of the board's node.
struct Home {
    dir: Dir,
    user: u32,
    options: Vec<String>,
}

/// A running `probe.py`.
pub(super) struct Probe {
    lines: BufReader<TcpStream>,
    pub(super) program: Program,
}

/// Runs a test on a board whose node belongs to `user`. With `runner_options`, root starts the runner.
pub(super) fn on_board(user: u32, runner_options: Option<&[&str]>, test: impl FnOnce(Board) + Send) {
    let lab = Lab::new().expect("a lab");
    let [host, neighbour] = ["board", "neighbour"].map(|name| lab.host(name).expect("a host"));
    let parse =
        |ip: &str| (ip.parse::<IpAddr>().expect("an address"), if ip.contains(':') { 64 } else { 24 });
    let near = ["192.168.1.1", "192.168.1.2", "fd00:1::1"].map(parse);
    let far = ["192.168.1.20", "fd00:1::20"].map(parse);
    lab.wire([(&host, "eth0", &near), (&neighbour, "eth0", &far)]).expect("a cable");
    let run = || {
        test(Board::start(user, runner_options, neighbour));
        Ok(())
    };
    host.on(run).expect("the test passes");
}

impl Board {
    fn start(user: u32, runner_options: Option<&[&str]>, neighbour: Host) -> Self {
        let mut dev = Machine::developer(&[]);
        assert_eq!(dev.run(&["allow", "room lab", "7000", "7000/udp"]).code, Some(0));
        let mut options = vec!["--room".into(), dev.node.invitation("lab")];
        options.extend(PORT_OPTIONS.as_flattened().iter().map(|word| word.replace("DEV", &dev.node.peer)));
        options.extend(runner_options.map(|_| "--no-runner".into()));
        let home = Home::new(user, options);
        let node = home.start_node();
        let runner = runner_options.map(|options| {
            let runner = home.spawn(0, &[&["runner", "--dir", &home.dir.path("runner")], options].concat());
            runner.until_logged("running jobs in");
            runner
        });
        let mut forwards = Vec::new();
        for words in FORWARD_COMMANDS {
            let line = format!("forward {}", words.replace("DEV", &dev.node.peer));
            let mut forward = home.spawn(user, &Vec::from_iter(line.split(' ')));
            forward.line_with("127.0.0.1:");
            forwards.push(forward);
        }
        until("the board", || {
            dev.node.done("devices", &[]).list("devices").into_iter().find(|device| device.has("board"))
        });
        Board { node, runner, neighbour, arrived: start_service(), forwards, dev, home }
    }

    pub(super) fn kill_node(&mut self) {
        self.node.signal(Signal::KILL);
        self.node.ends_within(PATIENCE);
    }

    /// Starts the node again, and waits until it serves the ports of the commands.
    pub(super) fn restart_node(&mut self) {
        let returns = |forward: &Program| forward.log().matches("the node is back").count();
        let before = returns(&self.forwards[0]);
        self.node = self.home.start_node();
        until("the ports", || self.forwards.iter().all(|forward| returns(forward) > before).then_some(()));
    }

    pub(super) fn job(&self) -> Probe {
        let script = self.home.dir.path("probe.py");
        Probe::start(self.dev.command(&["exec", "--wait", "30", &script]), &self.home.dir)
    }

    /// Starts a probe that is no job, through a `wrapper` command.
    pub(super) fn program(&self, user: u32, wrapper: &[&str]) -> Probe {
        let mut command = Command::new("env");
        command.args(wrapper).args(["/usr/bin/python3", &self.home.dir.path("probe.py")]);
        command.uid(user).gid(user).current_dir("/");
        Probe::start(command, &self.home.dir)
    }

    /// Returns the payloads that have arrived at the [`SERVICE`], and begin with `prefix`.
    pub(super) fn arrived(&self, prefix: &str) -> Vec<String> {
        let arrived = self.arrived.lock().expect("no panic");
        arrived.iter().filter(|payload| payload.starts_with(prefix)).cloned().collect()
    }
}

impl Home {
    fn new(user: u32, options: Vec<String>) -> Self {
        let dir = Dir::with_prefix("/var/lib/warren-test-");
        // The directory of the build may be closed to other users. A program that this process had written could
        // still be open in the child of another test, and could then not be executed.
        let copy = Command::new("install").arg(env!("CARGO_BIN_EXE_warren")).arg(dir.path("warren")).status();
        assert!(copy.expect("install runs").success());
        dir.file("probe.py", include_str!("probe.py"), 0o644);
        fs::create_dir(dir.path("pi")).expect("a directory");
        chown(dir.path("pi"), Some(user), Some(user)).expect("root");
        Home { dir, user, options }
    }

    fn start_node(&self) -> Program {
        let control = self.dir.path("pi/control");
        let mut words = quiet(&["run", "--json", "--no-stdin", "--nick", "pi", "--listen", LOOPBACK]);
        words.extend(["--state-dir", "state", "--control", &control, "--allow-exec", "room lab"]);
        words.extend(self.options.iter().map(String::as_str));
        let mut node = self.spawn(self.user, &words);
        node.line_with("listening");
        node
    }

    fn spawn(&self, user: u32, words: &[&str]) -> Program {
        let mut command = Command::new(self.dir.path("warren"));
        command.args(words).uid(user).gid(user).current_dir(self.dir.path("pi")).env_clear();
        command.env("PATH", "/usr/bin:/bin").env("HOME", self.dir.path("pi"));
        command.env("WARREN_CONTROL", self.dir.path("pi/control"));
        Program::spawn(words[0], command, &self.dir)
    }
}

impl Probe {
    fn start(mut command: Command, dir: &Dir) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("binds");
        listener.set_nonblocking(true).expect("an option");
        command.arg(listener.local_addr().expect("bound").port().to_string());
        let program = Program::spawn("probe", command, dir);
        let (stream, _) = until("the probe", || listener.accept().ok());
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        Probe { lines: BufReader::new(stream), program }
    }

    /// Has the probe send a payload as `words` say. Returns whether it has got a reply.
    pub(super) fn send(&mut self, words: &str, payload: &[u8]) -> bool {
        let line = format!("{words} {}\n", hex(payload));
        self.lines.get_mut().write_all(line.as_bytes()).expect("the probe reads");
        let mut answer = String::new();
        self.lines.read_line(&mut answer).expect("the probe answers");
        assert!(matches!(&*answer, "yes\n" | "no\n"), "the probe has failed at: {words}");
        answer == "yes\n"
    }

    /// Tells the probe to exit, and waits until it has closed its connection.
    pub(super) fn stop(&mut self) {
        self.lines.get_ref().shutdown(std::net::Shutdown::Write).expect("connected");
        self.lines.read_to_end(&mut Vec::new()).expect("the end");
    }
}

/// Starts the [`SERVICE`], which records and returns the first bytes of each connection, and each datagram.
fn start_service() -> Arc<Mutex<Vec<String>>> {
    let arrived = Arc::new(Mutex::new(Vec::new()));
    let list = arrived.clone();
    let record =
        move |bytes: &[u8]| list.lock().expect("no panic").push(String::from_utf8_lossy(bytes).into());
    let listener = TcpListener::bind(("::", SERVICE)).expect("binds");
    let record_stream = record.clone();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut bytes = [0; 100];
            let length = stream.read(&mut bytes).unwrap_or(0);
            record_stream(&bytes[..length]);
            // The client may be gone.
            let _ = stream.write_all(&bytes[..length]);
        }
    });
    let socket = UdpSocket::bind(("127.0.0.1", SERVICE)).expect("binds");
    thread::spawn(move || {
        let mut bytes = [0; 100];
        while let Ok((length, sender)) = socket.recv_from(&mut bytes) {
            record(&bytes[..length]);
            socket.send_to(&bytes[..length], sender).expect("sends");
        }
    });
    arrived
}
