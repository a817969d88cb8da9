//! What a confined job sees of a whole board, whose files the tests change at will.

mod changes;

use std::{
    fs::{self, File},
    io::{BufRead, BufReader, Write},
    net::{Ipv4Addr, UdpSocket},
    os::unix::fs::{PermissionsExt, chown, symlink},
    path::Path,
    process::{Command, Stdio},
    thread,
};

use rustix::pty;

use super::{Machine, assert_fails, assert_prints, entries};
use crate::net::{Dir, LOOPBACK, Program, quiet, until};

/// The IDs of the ordinary user `pi`, and of the user `jobs`.
const PI: u32 = 4321;
const JOBS: u32 = 4322;

/// Builds a board in new namespaces, and keeps them until its input ends. Its root is an overlay over this machine's,
/// so no change leaves it. `$1` is an empty folder, and `$2` is warren.
const BOARD: &str = r#"set -e
mount -t tmpfs -o mode=755 none "$1"; cd "$1"; mkdir upper scratch new
mount -t overlay -o lowerdir=/,upperdir=upper,workdir=scratch none new; cd new
mkdir -p board opt srv media/stick opt/disk usr/local/share/disk etc/disk
touch board/warren; mount --bind "$2" board/warren
for folder in dev run tmp var/tmp media/stick opt/disk usr/local/share/disk etc/disk; do
    mount -t tmpfs -o mode=755 none $folder
done
mkdir dev/pts dev/shm dev/mqueue run/lock run/dbus run/udev run/udev/data; chmod 1777 tmp var/tmp run/lock
mount -t proc none proc; mount -t sysfs none sys; mount -t tmpfs -o mode=755 none sys/fs/cgroup
mount -t devpts -o newinstance,ptmxmode=666 none dev/pts; mount -t tmpfs none dev/shm; mount -t mqueue none dev/mqueue
mknod -m 666 dev/null c 1 3; mknod -m 666 dev/zero c 1 5; mknod -m 666 dev/urandom c 1 9; mknod -m 666 dev/ptmx c 5 2
printf 'pi:x:4321:4321::/:/bin/sh\njobs:x:4322:4322::/:/bin/sh\n' >>etc/passwd
mkdir old; pivot_root . old; cd /; umount -l old; rmdir old
echo ready; exec cat"#;

/// Who runs the node and the jobs.
#[derive(Clone, Copy, PartialEq)]
enum Setup {
    OrdinaryUser,
    Root,
    /// The node is `pi`'s, and root runs `warren runner --user` with this name.
    Runner(&'static str),
}

struct Board {
    /// The runner and the node.
    programs: Vec<Program>,
    namespaces: Program,
    dir: Dir,
    setup: Setup,
}

impl Board {
    fn new(setup: Setup) -> Self {
        let dir = Dir::new();
        fs::create_dir(dir.path("board")).expect("a folder");
        let mut command = Command::new("unshare");
        command.args(["--mount", "--ipc", "sh", "-c", &format!("umask 022; {BOARD}"), "sh"]);
        command.args([&dir.path("board"), env!("CARGO_BIN_EXE_warren")]).stdin(Stdio::piped());
        let mut namespaces = Program::spawn("board", command, &dir);
        assert_eq!(namespaces.next_line().as_deref(), Some("ready"), "{}", namespaces.log());
        let board = Board { programs: Vec::new(), namespaces, dir, setup };
        board.folder("/board/node", 0o700);
        board
    }

    /// Returns the ID of the node's user.
    fn owner(&self) -> u32 {
        if self.setup == Setup::Root { 0 } else { PI }
    }

    /// Returns the path by which this process reaches a path of the board.
    fn path(&self, path: &str) -> String {
        format!("/proc/{}/root{path}", self.namespaces.pid())
    }

    /// Gives an entry to the node's user.
    fn own(&self, path: &str, mode: u32) {
        chown(self.path(path), Some(self.owner()), Some(self.owner())).expect("an owner");
        fs::set_permissions(self.path(path), fs::Permissions::from_mode(mode)).expect("a mode");
    }

    fn folder(&self, path: &str, mode: u32) {
        fs::create_dir_all(self.path(path)).expect("a folder");
        self.own(path, mode);
    }

    fn file(&self, path: &str, text: &str, mode: u32) {
        fs::write(self.path(path), text).unwrap_or_else(|e| panic!("{path}: {e}"));
        self.own(path, mode);
    }

    /// Returns a command that runs on the board, as this user.
    fn command(&self, user: u32, words: &[&str]) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--mount", "--ipc", "--target", &self.namespaces.pid().to_string()]);
        command.args([format!("--setuid={user}"), format!("--setgid={user}")]).args(words);
        command.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", "/board/node");
        command
    }

    /// Starts the node, which inherits a descriptor of a private file. `sharing` is for whichever runs the jobs.
    fn start(&mut self, options: &[&str], sharing: &[&str]) -> Machine {
        let mut dev = Machine::developer(&[]);
        self.file("/board/node/inherited", "secret\n", 0o600);
        let program = ["sh", "-c", "exec /board/warren \"$@\" 7</board/node/inherited", "sh"];
        let control = ["--control", "/board/node/control"];
        let mut node = self.command(self.owner(), &program);
        node.args(quiet(&["run", "--no-stdin", "--nick", "pi", "--listen", LOOPBACK])).args(control);
        node.args(["--room", &dev.node.invitation("lab"), "--allow-exec", "room lab"]).args(options);
        node.args(if matches!(self.setup, Setup::Runner(_)) { &["--no-runner"] } else { sharing });
        self.programs.push(Program::spawn("pi", node, &self.dir));
        if let Setup::Runner(user) = self.setup {
            until("the node", || fs::metadata(self.path(control[1])).ok());
            let mut runner = self.command(0, &program);
            runner.args(["runner", "--user", user, "--dir", "/opt/jobs"]).args(control).args(sharing);
            self.programs.insert(0, Program::spawn("runner", runner, &self.dir));
            self.programs[0].until_logged("running jobs in");
        }
        until("the board", || {
            dev.node.done("devices", &[]).list("devices").into_iter().find(|device| device.has("board"))
        });
        dev
    }

    /// Returns every top-level folder and mount in which a file can be created, and some folders below them.
    fn places(&self, random: &mut fastrand::Rng) -> Vec<String> {
        let table = fs::read_to_string(format!("/proc/{}/mounts", self.namespaces.pid())).expect("mounts");
        let mut places =
            Vec::from_iter(table.lines().filter_map(|line| line.split(' ').nth(1)).map(String::from));
        places.extend(entries(self.path("/")).iter().map(|name| format!("/{name}")));
        places
            .extend(["/usr/bin", "/usr/lib", "/usr/local", "/run/dbus", "/run/udev/data"].map(String::from));
        let is_folder = |path: &str| fs::symlink_metadata(self.path(path)).is_ok_and(|found| found.is_dir());
        for top in ["/etc", "/opt", "/usr", "/usr/lib", "/usr/share", "/var"].repeat(3) {
            let mut place = top.to_owned();
            for _ in 0..random.u8(1..6) {
                let mut inner =
                    Vec::from_iter(entries(self.path(&place)).iter().map(|name| format!("{place}/{name}")));
                inner.retain(|path| is_folder(path) && !path.starts_with("/opt/jobs"));
                inner.sort();
                place = random.choice(inner).unwrap_or(place);
            }
            places.push(place);
        }
        places.retain(|path| {
            is_folder(path) && !["/proc", "/sys", "/dev/pts", "/dev/mqueue"].contains(&&**path)
        });
        places
    }

    /// Plants a file that only the node's user may read in each place, and returns their paths.
    fn plant(&self, seed: u64) -> Vec<String> {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut planted = Vec::new();
        for place in self.places(&mut random) {
            let mut path = format!("{place}/planted-{}", random.u32(..));
            let mut mode = random.choice([0o400, 0o600, 0o640, 0o700]).expect("a mode");
            if random.bool() {
                self.folder(&path, 0o700);
                path += "/inner";
                mode = 0o644;
            }
            self.file(&path, "secret\n", mode);
            planted.push(path);
        }
        planted
    }

    /// Opens a pseudo-terminal of the board, and returns its master and the path of its other end.
    fn terminal(&self, mode: u32) -> (File, String) {
        let flags = rustix::fs::OFlags::RDWR | rustix::fs::OFlags::NOCTTY | rustix::fs::OFlags::CLOEXEC;
        let master = rustix::fs::open(self.path("/dev/pts/ptmx"), flags, 0.into()).expect("a terminal");
        pty::unlockpt(&master).expect("unlocked");
        let path = pty::ptsname(&master, Vec::new()).expect("a name").into_string().expect("text");
        self.own(&path, mode);
        (master.into(), path)
    }
}

/// Asserts that a job can open none of these paths, also by way of any process's root or descriptors.
#[track_caller]
fn assert_unreachable(dev: &Machine, paths: &[String]) {
    let script = format!(
        "for path in '{}'; do for root in '' /.. /proc/1/root /proc/self/root; do
            true 2>/dev/null <\"$root$path\" && echo \"reads $root$path\"
        done; done; true 2>/dev/null <&7 && echo inherits; cat /etc/shown /opt/disk/shown",
        paths.join("' '")
    );
    assert_prints(&dev.job(&[], &script), "etc\nopt\n");
}

fn no_planted_file_is_reached(setup: Setup) {
    let mut board = Board::new(setup);
    board.file("/etc/shown", "etc\n", 0o644);
    board.file("/opt/disk/shown", "opt\n", 0o644);
    let mut planted = board.plant(1);
    // The node's own files are hidden even if everybody may read them.
    for folder in ["/opt/state", "/usr/local/inbox", "/etc/warren"] {
        board.folder(folder, 0o755);
        planted.push(format!("{folder}/open"));
    }
    planted.extend(["/etc/node.conf", "/opt/rooms", "/media/stick/backup", "/srv/open"].map(String::from));
    for path in planted.iter().filter(|path| !Path::new(&board.path(path)).exists()) {
        board.file(path, "# secret\n", 0o644);
    }
    board.file("/dev/mqueue/planted", "", 0o600);
    planted.push("/dev/mqueue/planted".into());
    let inbox = "from room lab to /usr/local/inbox";
    let files = ["--state-dir", "/opt/state", "--config", "/etc/node.conf", "--room-file", "/opt/rooms"];
    let dev = board.start(&[&files[..], &["--accept-files", inbox]].concat(), &[]);
    planted.push("/opt/state/identity.key".into());
    board.folder("/usr/share/later", 0o755);
    board.file("/usr/share/later/closed", "secret\n", 0o644);
    assert_unreachable(&dev, &planted);

    // What changes between two jobs is noticed.
    planted.extend(board.plant(2));
    board.own("/usr/share/later/closed", 0o600);
    planted.push("/usr/share/later/closed".into());
    assert_unreachable(&dev, &planted);

    // An editor replaces a file while a job runs.
    let mut job = dev.start_job(&[], "echo ready; read line; cat /etc/node.conf 2>/dev/null; echo done");
    job.line_with("ready");
    board.file("/etc/node.new", "# secret\n", 0o644);
    fs::rename(board.path("/etc/node.new"), board.path("/etc/node.conf")).expect("replaced");
    job.close_input();
    assert_eq!(job.next_line().as_deref(), Some("done"));
}

#[test]
#[ignore = "needs root"]
fn a_job_of_an_ordinary_user_reaches_no_planted_file() {
    no_planted_file_is_reached(Setup::OrdinaryUser);
}

#[test]
#[ignore = "needs root"]
fn a_job_of_root_reaches_no_planted_file() {
    no_planted_file_is_reached(Setup::Root);
}

#[test]
#[ignore = "needs root"]
fn a_job_of_a_runner_for_another_user_reaches_no_planted_file() {
    no_planted_file_is_reached(Setup::Runner("jobs"));
}

#[test]
#[ignore = "needs root"]
fn a_job_of_a_runner_for_the_nodes_user_reaches_no_planted_file() {
    no_planted_file_is_reached(Setup::Runner("pi"));
}

#[test]
#[ignore = "needs root"]
fn a_job_finds_nothing_of_an_earlier_one_and_cannot_change_the_system() {
    for setup in [Setup::OrdinaryUser, Setup::Root] {
        let mut board = Board::new(setup);
        let open = ["/opt/open", "/opt/disk/open", "/etc/disk/open", "/usr/local/open", "/dev/open"];
        for folder in open {
            board.folder(folder, 0o777);
        }
        let dev = board.start(&[], &[]);
        let script = format!(
            "ipcs | grep -c ^0x; ipcmk -M 4096 -Q -S 1 >/dev/null || echo no IPC
            for folder in /tmp /var/tmp /dev/shm /dev/mqueue /run/lock /var/lock ~; do
                test -e $folder/left-$(echo $folder | tr / -) && echo left in $folder
                touch $folder/left-$(echo $folder | tr / -) || echo cannot use $folder
            done
            for folder in {}; do test -d $folder && ! touch $folder/left 2>/dev/null || echo $folder; done",
            open.join(" ")
        );
        for _ in 0..2 {
            assert_prints(&dev.job(&[], &script), "0\n");
        }
    }
}

#[test]
#[ignore = "needs root"]
fn a_job_uses_a_serial_line_and_sysfs_but_neither_a_disk_nor_a_login() {
    let mut board = Board::new(Setup::OrdinaryUser);
    let (_login, login_path) = board.terminal(0o620);
    let shell = format!("exec setsid --ctty sh -c 'echo ready; exec cat' <{login_path}");
    let mut shell = Program::spawn("login", board.command(PI, &["sh", "-c", &shell]), &board.dir);
    shell.line_with("ready");
    // No driver has this major number, which is reserved for local use.
    assert!(
        board
            .command(0, &["mknod", "-m", "666", "/dev/card", "b", "60", "0"])
            .status()
            .expect("runs")
            .success()
    );
    let dev = board.start(&[], &[]);
    let script = format!(
        "true 2>/dev/null <{login_path} && echo login; test -b /dev/card && echo disk
        cat /sys/class/mem/null/dev; read line; until test -e /dev/ttyUSB0; do sleep 0.01; done
        exec 3<>/dev/ttyUSB0; echo AT >&3; head -1 <&3"
    );
    let mut job = dev.start_job(&[], &script);
    assert_eq!(job.next_line().as_deref(), Some("1:3"));
    // The device is plugged in while the job runs.
    let (mut modem, modem_path) = board.terminal(0o600);
    symlink(modem_path, board.path("/dev/ttyUSB0")).expect("a link");
    job.close_input();
    modem.write_all(b"OK\n").expect("written");
    assert_eq!(job.next_line().as_deref(), Some("OK"));
    assert!(BufReader::new(modem).lines().map_while(Result::ok).any(|line| line.trim() == "AT"));
}

/// Starts a name server on loopback that knows the address 192.0.2.7 for every name, and returns its own address.
fn name_server() -> Ipv4Addr {
    let address = Ipv4Addr::new(127, fastrand::u8(1..), fastrand::u8(..), fastrand::u8(1..255));
    let socket = UdpSocket::bind((address, 53)).expect("a free address");
    thread::spawn(move || {
        let mut query = [0; 512];
        while let Ok((_, client)) = socket.recv_from(&mut query) {
            // The question is a name that ends with an empty label, a type and a class (RFC 1035, section 4.1).
            let end = 12 + query[12..].iter().position(|byte| *byte == 0).expect("a name") + 5;
            let header = [0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0];
            let record = [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 192, 0, 2, 7];
            socket.send_to(&[&query[..2], &header, &query[12..end], &record].concat(), client).expect("sent");
        }
    });
    address
}

#[test]
#[ignore = "needs root"]
fn a_job_resolves_a_name_wherever_the_board_keeps_its_name_servers() {
    let settings = format!("nameserver {}\n", name_server());
    for setup in [Setup::OrdinaryUser, Setup::Root] {
        let mut board = Board::new(setup);
        board.file("/etc/nsswitch.conf", "hosts: files dns\n", 0o644);
        fs::remove_file(board.path("/etc/resolv.conf")).expect("it exists");
        for folder in ["/run/systemd/resolve", "/run/NetworkManager", "/tmp/resolv.conf.d"] {
            board.folder(folder, 0o755);
        }
        symlink("/tmp/resolv.conf.d/auto", board.path("/tmp/resolv.conf")).expect("a link");
        board.file("/etc/resolv.conf", &settings, 0o644);
        let dev = board.start(&[], &[]);
        let script = "getent ahostsv4 printer.test | head -1 | cut -d ' ' -f 1";
        assert_prints(&dev.job(&[], script), "192.0.2.7\n");
        for (target, file) in [
            ("../run/systemd/resolve/stub-resolv.conf", "/run/systemd/resolve/stub-resolv.conf"),
            ("/var/run/NetworkManager/resolv.conf", "/run/NetworkManager/resolv.conf"),
            ("/tmp/resolv.conf", "/tmp/resolv.conf.d/auto"),
        ] {
            board.file(file, &settings, 0o644);
            fs::remove_file(board.path("/etc/resolv.conf")).expect("it exists");
            symlink(target, board.path("/etc/resolv.conf")).expect("a link");
            assert_prints(&dev.job(&[], script), "192.0.2.7\n");
        }
    }
}

#[test]
#[ignore = "needs root"]
fn the_owner_shares_a_folder_by_the_option_that_a_failed_job_names() {
    for (setup, user) in [(Setup::OrdinaryUser, PI), (Setup::Runner("jobs"), JOBS)] {
        let mut board = Board::new(setup);
        for folder in ["/srv/images", "/srv/other", "/opt/licence", "/media/stick/state"] {
            board.folder(folder, 0o755);
            board.file(&format!("{folder}/file"), "found\n", 0o644);
        }
        board.own("/opt/licence", 0o700);
        board.own("/media/stick", 0o777);
        for folder in ["/srv/images", "/opt/licence"] {
            chown(board.path(folder), Some(user), None).expect("an owner");
        }
        symlink("srv/images", board.path("/images")).expect("a link");
        let shared = ["/images", "/opt/licence", "/media/stick", "/missing"];
        let sharing = shared.map(|path| ["--share-with-jobs", path]).concat();
        let dev = board.start(&["--state-dir", "/media/stick/state"], &sharing);
        let script = "cat /images/file /opt/licence/file; echo result >/images/new
            ls -A /media/stick; touch /media/stick/new 2>/dev/null || echo read-only";
        let expected = "found\nfound\nread-only\n";
        assert_prints(&dev.job(&[], script), expected);
        assert_eq!(fs::read_to_string(board.path("/srv/images/new")).expect("a file"), "result\n");
        assert_fails(
            &dev.job(&[], "cat /srv/other/file"),
            1,
            &["on pi has exited with 1", "--share-with-jobs"],
        );
    }
}

#[test]
#[ignore = "needs root"]
fn a_project_in_a_folder_of_the_system_stands_beside_the_boards_files() {
    let mut board = Board::new(Setup::OrdinaryUser);
    board.file("/opt/shown", "board\n", 0o644);
    board.file("/opt/planted", "secret\n", 0o600);
    let dev = board.start(&[], &[]);
    // The caller has an /opt of its own.
    let caller =
        "mount -t tmpfs none /opt && mkdir /opt/app && cd /opt/app && echo sent >data && exec \"$@\"";
    let job = dev.job_command(&["--send", "data"], "cat /opt/app/data /opt/shown; test ! -e /opt/planted");
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", caller, "sh"]).arg(job.get_program()).args(job.get_args());
    command.env_clear().envs(job.get_envs().filter_map(|(name, value)| Some((name, value?))));
    command.env("PATH", "/usr/bin:/bin");
    assert_prints(&crate::net::finish_command(&dev.node.dir, command), "sent\nboard\n");
}
