//! What a job sees of the changes on a board, while it runs and between two jobs.

use std::{
    fs,
    os::unix::fs::{PermissionsExt, chown, symlink},
};

use fastrand::Rng;
use warren_base::testing::effort;

use super::{Board, PI, Setup, assert_prints};
use crate::net::Program;

/// The setups in which a job has the ID of the node's user.
const SETUPS: [Setup; 2] = [Setup::OrdinaryUser, Setup::Runner("pi")];

/// Two toolchains of the user. Only the second is on the disk of the runner's directory.
const TOOLCHAINS: [&str; 2] = ["/opt/mine", "/opt/disk/mine"];

const STATE: [&str; 2] = ["--state-dir", "/opt/disk/state"];

fn board_with_toolchains(setup: Setup) -> Board {
    let board = Board::new(setup);
    board.folder(STATE[1], 0o700);
    fs::create_dir(board.path("/opt/disk/jobs")).expect("a folder");
    symlink("disk/jobs", board.path("/opt/jobs")).expect("a link");
    for top in TOOLCHAINS {
        board.folder(top, 0o755);
        board.folder(&format!("{top}/bin"), 0o755);
        board.file(&format!("{top}/bin/cc"), "#!/bin/sh\necho compiled\n", 0o755);
    }
    board
}

fn run(board: &Board, user: u32, words: &[&str]) -> String {
    let output = board.command(user, words).output().expect("runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
#[ignore = "needs root"]
fn a_job_reaches_no_private_file_that_appears_while_it_runs() {
    for (seed, setup) in SETUPS.into_iter().enumerate() {
        let mut random = Rng::with_seed(seed as u64);
        let mut board = board_with_toolchains(setup);
        let mut folders = Vec::from(TOOLCHAINS.map(String::from));
        for number in 0..30 {
            let folder = format!("{}/{number}", random.choice(&folders).expect("a folder"));
            board.folder(&folder, 0o755);
            // Root's folders are among them, some of which everybody or the user's group may write.
            let mode = random.choice([0o755, 0o775, 0o1777]).expect("a mode");
            if random.bool() {
                board.own(&folder, mode);
                chown(board.path(&folder), Some(0), None).expect("an owner");
            }
            folders.push(folder);
        }
        folders.retain(|folder| board.command(PI, &["test", "-w", folder]).status().expect("runs").success());
        folders.extend(["/etc", "/opt", "/usr/local", "/dev"].map(String::from));
        fs::create_dir(board.path("/usr/share/many")).expect("a folder");
        for number in 0..600 {
            board.file(&format!("/usr/share/many/{number}"), "", 0o644);
        }
        let replaced = ["/usr/share/many/hidden", "/dev/hidden"];
        for path in replaced {
            board.file(path, "secret\n", 0o600);
        }
        let dev = board.start(&STATE, &[]);
        let script = "echo ready; read line; until test -e /dev/last; do sleep 0.01; done
            grep -rls secret /opt/mine /opt/disk /usr/share/many /opt/late* /etc/late* /usr/local/late* /dev/late* \
                /dev/hidden
            find /opt/mine /opt/disk -name 'late*'; /opt/mine/bin/cc; /opt/disk/mine/bin/cc";
        let mut job = dev.start_job(&[], script);
        job.line_with("ready");
        for folder in &folders {
            board.file(&format!("{folder}/late"), "secret\n", 0o600);
            board.folder(&format!("{folder}/late-folder"), 0o700);
            board.file(&format!("{folder}/late-folder/inner"), "secret\n", 0o644);
        }
        for path in replaced {
            board.file(&format!("{path}.next"), "secret\n", 0o600);
            fs::rename(board.path(&format!("{path}.next")), board.path(path)).expect("replaced");
        }
        run(&board, PI, &["/board/warren", "backup", "/opt/mine/late-backup", STATE[0], STATE[1]]);
        symlink("null", board.path("/dev/last")).expect("a link");
        job.close_input();
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| job.next_line())), ["compiled"; 2]);
    }
}

#[test]
#[ignore = "needs root"]
fn a_job_gets_a_new_serial_line_but_neither_a_new_disk_nor_a_new_login() {
    for setup in SETUPS {
        let mut board = Board::new(setup);
        let (_virtual_line, line_path) = board.terminal(0o600);
        // No driver has the major number 60, which is reserved for local use. 4 is that of the virtual consoles.
        run(&board, 0, &["mknod", "-m", "600", "/dev/tty60", "c", "4", "60"]);
        let dev = board.start(&[], &[]);
        let script = format!(
            "echo ready; read line; until test -e /dev/serial/by-id/modem; do sleep 0.01; done
            ls /dev/card /dev/tty60 /dev/pts/[0-9]* 2>/dev/null; head -c 3 /dev/serial/by-id/modem | wc -c
            true <{line_path} && echo plugged; while test -e /dev/ttyACM0; do sleep 0.01; done; echo unplugged
            exec 3<>/dev/ptmx; ls /dev/pts | wc -l; chmod 666 /dev/zero 2>/dev/null || echo read-only"
        );
        let mut job = dev.start_job(&[], &script);
        job.line_with("ready");
        let (_login, login_path) = board.terminal(0o620);
        let shell = format!("exec setsid --ctty sh -c 'echo ready; exec cat' <{login_path}");
        let mut shell = Program::spawn("login", board.command(PI, &["sh", "-c", &shell]), &board.dir);
        shell.line_with("ready");
        board.own("/dev/tty60", 0o620);
        board.own("/dev/zero", 0o666);
        let plug = "umask 022; mknod -m 666 /dev/card b 60 0; mknod -m 666 /dev/ttyACM0 c 1 5
            mkdir -p /dev/serial/by-id; ln -s ../../ttyACM0 /dev/serial/by-id/modem";
        run(&board, 0, &["sh", "-ec", plug]);
        job.close_input();
        for expected in [&line_path, "3", "plugged"] {
            assert_eq!(job.next_line().as_deref(), Some(expected));
        }
        fs::remove_file(board.path("/dev/ttyACM0")).expect("it exists");
        for expected in ["unplugged", "3", "read-only"] {
            assert_eq!(job.next_line().as_deref(), Some(expected));
        }
    }
}

#[test]
#[ignore = "needs root"]
fn each_job_sees_the_users_toolchains_as_another_user_does() {
    let list = "find /opt/mine /opt/disk/mine ! -type l ! -perm -o=r -prune -o -printf '%p %y %l\\n' \
        -type f -exec cat {} + | LC_ALL=C sort";
    for (seed, setup) in SETUPS.into_iter().enumerate() {
        let mut random = Rng::with_seed(seed as u64);
        let mut board = board_with_toolchains(setup);
        let dev = board.start(&STATE, &[]);
        for _ in 0..effort(6, 100) {
            let found = run(&board, 0, &["find", TOOLCHAINS[0], TOOLCHAINS[1], "!", "-type", "l"]);
            let mut paths = Vec::from_iter(found.lines().map(|path| board.path(path)));
            paths.sort();
            for _ in 0..40 {
                let old = random.choice(&paths).expect("a path");
                let new = format!("{}/{}", random.choice(&paths).expect("a path"), random.u8(..4));
                let is_top = old.ends_with("/mine");
                let owner = Some(if random.u8(..6) == 0 { 0 } else { PI });
                let mode = fs::Permissions::from_mode(if random.u8(..5) == 0 { 0o700 } else { 0o755 });
                // A change that the file system refuses is as good as any other.
                let _ = match random.u8(..12) {
                    0..4 => fs::create_dir(&new).and_then(|()| chown(&new, owner, None)),
                    4..7 => fs::write(&new, format!("{}\n", random.u32(..)))
                        .and_then(|()| chown(&new, owner, None)),
                    7 => symlink("nowhere/else", &new),
                    _ if is_top => Ok(()),
                    8 => fs::set_permissions(old, mode),
                    9 => chown(old, owner, None),
                    10 => fs::rename(old, &new),
                    _ => fs::remove_dir_all(old).or_else(|_| fs::remove_file(old)),
                };
            }
            assert_prints(&dev.job(&[], list), &run(&board, super::JOBS, &["sh", "-c", list]));
        }
    }
}

#[test]
#[ignore = "needs root"]
fn a_large_toolchain_costs_a_job_one_mount() {
    let mut board = board_with_toolchains(Setup::OrdinaryUser);
    for number in 0..2000 {
        board.folder(&format!("/opt/disk/mine/{}", number % 50), 0o755);
        board.file(&format!("/opt/disk/mine/{}/{number}", number % 50), "", 0o644);
    }
    let dev = board.start(&STATE, &[]);
    let script = "find /opt/disk/mine -type f | wc -l; grep -c ' /opt/disk/mine' /proc/mounts";
    assert_prints(&dev.job(&[], script), "2001\n1\n");
}
