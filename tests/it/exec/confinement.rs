//! What a confined job sees and leaves. Many machines allow the namespaces only to root.

use std::{
    fs,
    os::unix::{fs::chown, process::CommandExt},
    process::Command,
};

use rustix::process::{Pid, Signal, kill_process};

use super::{Machine, assert_fails, assert_prints, entries};
use crate::net::{Dir, PATIENCE, Program, quiet, until};

/// The IDs of an ordinary user, who need not exist.
const USER: u32 = 4321;

/// A board whose node belongs to [`USER`]. Its files are outside the folders that every job gets anew.
struct UsersBoard {
    node: Program,
    dir: Dir,
}

impl UsersBoard {
    /// Starts the board `pi` through a `wrapper` command, which gets warren's command line as its arguments.
    fn start(dev: &mut Machine, wrapper: &[&str], options: &[&str]) -> Self {
        let dir = Dir::with_prefix("/var/lib/warren-test-");
        let program = dir.path("warren");
        fs::copy(env!("CARGO_BIN_EXE_warren"), &program).expect("copied");
        for name in ["", "home", "run"] {
            fs::create_dir_all(dir.path(name))
                .and_then(|()| chown(dir.path(name), Some(USER), Some(USER)))
                .expect("root");
        }
        dir.file("home/.profile", "", 0o666);
        let invitation = dev.node.invitation("lab");
        let mut command = Command::new("env");
        command.args(wrapper).arg(program).uid(USER).gid(USER).env_clear().current_dir(dir.path(""));
        command
            .env("PATH", "/usr/bin:/bin")
            .env("HOME", dir.path("home"))
            .env("XDG_RUNTIME_DIR", dir.path("run"));
        command.args(quiet(&["run", "--no-stdin", "--nick", "pi", "--listen", "/ip4/127.0.0.1/tcp/0"]));
        command
            .args(["--state-dir", "state", "--room", &invitation, "--allow-exec", "room lab"])
            .args(options);
        let node = Program::spawn("pi", command, &dev.node.dir);
        until("the board", || {
            dev.node.done("devices", &[]).list("devices").into_iter().find(|device| device.has("board"))
        });
        UsersBoard { node, dir }
    }
}

/// Returns the processes of this machine whose command line has this text.
pub(super) fn processes_with(text: &str) -> Vec<Pid> {
    let has_text = |name: &String| {
        fs::read_to_string(format!("/proc/{name}/cmdline")).is_ok_and(|line| line.contains(text))
    };
    entries("/proc")
        .into_iter()
        .filter(has_text)
        .filter_map(|name| Pid::from_raw(name.parse().ok()?))
        .collect()
}

/// Returns a script that starts a process without session, parent or environment, and the text that identifies it.
fn escaping_script() -> (String, String) {
    let seconds = format!("600.{}", fastrand::u32(..));
    (format!("(setsid env -i sh -c 'echo ready; exec sleep {seconds}' &) | head -1; cat"), seconds)
}

#[test]
#[ignore = "needs root"]
fn a_job_of_an_ordinary_users_node_reaches_nothing_of_that_node() {
    let mut dev = Machine::developer(&[]);
    let pi = UsersBoard::start(&mut dev, &[], &[]);
    dev.node.dir.file("token", "token-of-dev", 0o600);
    let leave = "cp token /tmp/left; cp token /var/tmp/left; cp token /dev/shm/left; cp token ~/left; id -u";
    assert_prints(&dev.job(&["--send", "token"], leave), &format!("{USER}\n"));
    let script = format!(
        "ls -A {} 2>/dev/null; cd /etc; cat /tmp/left /var/tmp/left /dev/shm/left ~/left /proc/1/exe 2>/dev/null
        umount . 2>/dev/null && echo unmounted
        unshare -Urm sh -c 'umount -l . && echo unmounted' 2>/dev/null
        grep -l -- --state-di[r] /proc/[0-9]*/cmdline; kill -0 {} 2>/dev/null && echo signals
        grep NoNewPrivs /proc/self/status; head -c 4 /dev/zero | wc -c; test -d /sys/class -a -r /etc/passwd",
        pi.dir.path(""),
        pi.node.pid(),
    );
    assert_prints(&dev.job(&[], &script), "NoNewPrivs:\t1\n4\n");
}

#[test]
#[ignore = "needs root"]
fn a_board_that_forbids_user_namespaces_refuses_jobs_until_its_owner_chooses() {
    let forbid = "echo 0 >/proc/sys/user/max_user_namespaces && exec setpriv --inh-caps=-all --ambient-caps=-all \"$@\"";
    let wrapper = ["unshare", "--map-current-user", "--keep-caps", "sh", "-c", forbid, "sh"];
    let mut dev = Machine::developer(&[]);
    let _refusing = UsersBoard::start(&mut dev, &wrapper, &[]);
    let ended = dev.job(&[], "echo ran");
    assert_fails(
        &ended,
        125,
        &["pi cannot run", "cannot confine jobs", "runner --user", "--unconfined-jobs"],
    );
    assert_eq!(ended.stdout, "");

    let mut dev = Machine::developer(&[]);
    let _open = UsersBoard::start(&mut dev, &wrapper, &["--unconfined-jobs"]);
    assert_prints(&dev.job(&[], "grep NoNewPrivs /proc/self/status"), "NoNewPrivs:\t0\n");
}

#[test]
#[ignore = "needs root"]
fn a_job_of_roots_node_is_not_root() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.confined_board("pi");
    assert_fails(&pi.run(&["allow", "room lab", "exec"]), 0, &["but not the node's key"]);
    let script = format!(
        "id -u; grep CapEff /proc/self/status; for path in {} {} {}; do test -e $path && echo sees $path; done; echo hi >/dev/stdout",
        pi.path("pi/identity.key"),
        pi.control(),
        pi.jobs_dir(),
    );
    assert_prints(&dev.job(&[], &script), "65534\nCapEff:\t0000000000000000\nhi\n");
}

#[test]
#[ignore = "needs root"]
fn a_job_sees_its_files_at_the_callers_paths_and_never_in_place_of_the_boards_system() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.confined_board("pi");
    let data = dev.node.dir.file("data", "sent\n", 0o600);
    dev.node.dir.file("other", "", 0o600);
    let script =
        "pwd; cat \"$1\"; test -e other || echo only; readlink -f passwd; stat -c %u passwd /etc/passwd";
    let mut command = dev.job_command(&["--send", "data", "--send", "/etc/passwd"], script);
    command.arg(&data);
    let expected =
        format!("{}\nsent\nonly\n/.warren/etc/passwd\n65534\n0\n", dev.path("").trim_end_matches('/'));
    assert_prints(&crate::net::finish_command(&dev.node.dir, command), &expected);
}

#[test]
#[ignore = "needs root"]
fn a_folder_that_is_used_again_has_nothing_of_the_earlier_job() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.confined_board("pi");
    fs::create_dir_all(dev.path("data/locked")).expect("folders");
    dev.node.dir.file("data/large", vec![0; 2_000_000], 0o600);
    for name in ["changed", "deleted", "locked/a", "private"] {
        dev.node.dir.file(&format!("data/{name}"), "old\n", 0o600);
    }
    let script = "cd data; stat -c '%i %z' large; cat changed deleted locked/a; ls -A . /tmp
        touch -r changed /tmp/time; echo new >changed; touch -r /tmp/time changed; rm deleted; touch added; chmod 0 locked";
    let first = dev.job(&["--send", "data"], script);
    assert!(first.stdout.contains("old\nold\nold\n"), "{first:?}");
    until("the spare folder", || entries(pi.jobs_dir()).into_iter().find(|name| name.starts_with("spare-")));
    assert_prints(&dev.job(&["--send", "data"], script), &first.stdout);
    assert_prints(&dev.job(&["--send", "data/changed"], "ls -A data"), "changed\n");
}

#[test]
#[ignore = "needs root"]
fn no_process_outlasts_its_job_or_its_caller() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.confined_board("pi");
    for is_killed in [false, true] {
        let (script, mark) = escaping_script();
        let mut job = dev.start_job(&[], &script);
        job.line_with("ready");
        assert!(!processes_with(&mark).is_empty());
        if is_killed {
            job.signal(Signal::KILL);
            assert_prints(&dev.job(&[], "echo free"), "free\n");
        } else {
            job.close_input();
            assert_eq!(job.ends_within(PATIENCE), Some(0));
        }
        assert_eq!(processes_with(&mark), []);
        pi.until_clean();
    }
}

#[test]
#[ignore = "needs root"]
fn no_process_and_no_folder_outlasts_a_crash_of_the_node_and_its_runner() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.confined_board("pi");
    let (script, mark) = escaping_script();
    let mut job = dev.start_job(&[], &script);
    job.line_with("ready");
    let [runner] = processes_with(&format!("--dir={}", pi.jobs_dir()))[..] else { panic!("not one runner") };
    for signal in [Signal::STOP, Signal::KILL] {
        pi.node.program.signal(signal);
        kill_process(runner, signal).expect("it runs");
    }
    until("the end of the job's processes", || processes_with(&mark).is_empty().then_some(()));
    let dir = pi.node.dir.clone();
    drop(pi);
    Machine { node: crate::net::Node::lasting(&dir, "pi", &[]) }.until_clean();
}

#[test]
fn a_users_service_outlasts_a_job_without_memory_and_leaves_sudo_to_warren() {
    let unit = crate::tidy::read("src/app/frontend/ctl/warren.service");
    assert!(unit.lines().any(|line| line == "OOMPolicy=continue"));
    assert!(!unit.lines().any(|line| line.starts_with("NoNewPrivileges=")));
}
