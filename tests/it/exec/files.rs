//! The programs, data and results of jobs, and the cache.

use std::{
    fs,
    io::Write,
    os::unix::fs::{MetadataExt, symlink},
    process::Command,
};

use warren_base::testing::effort;

use super::{Machine, assert_fails, assert_prints, entries};
use crate::net::Program;

#[test]
fn data_arrives_in_a_fresh_directory_and_named_results_return() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    fs::create_dir_all(dev.path("tests/data/empty")).expect("folders");
    for name in ["tests/data/a", "tests/data/twin"] {
        dev.node.dir.file(name, "old\n", 0o600);
    }
    dev.node.dir.file("tests/data/tool", "#!/bin/sh\necho tool\n", 0o700);
    symlink(dev.path("dev/identity.key"), dev.path("tests/data/link")).expect("a link");
    let script = "cd tests/data; ls; cat a twin; ./tool; echo new >a; cd ../..; mkdir -p logs/x; echo 1 >logs/x/y; echo 2 >out; echo 3 >other";
    // The second job finds the data as it was sent, although the first has changed its copy.
    for _ in 0..2 {
        let ended = dev.job(&["--send", "./tests/data", "--fetch", "logs/", "--fetch", "out"], script);
        assert_prints(&ended, "a\nempty\ntool\ntwin\nold\nold\ntool\n");
        assert!(ended.stderr.contains("link' is a link"), "{ended:?}");
    }
    let results = ["logs/x/y", "out", "other"].map(|name| fs::read_to_string(dev.path(name)).ok());
    assert_eq!(results, [Some("1\n".into()), Some("2\n".into()), None]);
}

#[test]
fn a_result_that_is_missing_or_a_link_is_a_failure() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let options = ["--fetch", "none", "--fetch", "key", "--fetch", "up/identity.key", "--fetch", "folder"];
    let ended =
        dev.job(&options, "ln -s ../../../identity.key key; ln -s ../../.. up; mkdir folder; touch folder/a");
    assert_fails(
        &ended,
        125,
        &[
            "'none': No such file",
            "'key': it is a link",
            "'up/identity.key': it is a link",
            "'folder': it is a folder",
        ],
    );
    assert!(["none", "key", "up", "folder"].iter().all(|name| fs::symlink_metadata(dev.path(name)).is_err()));
    assert_fails(&dev.job(&["--fetch", "none"], "exit 101"), 101, &["'none'"]);
}

#[test]
fn a_large_program_is_uploaded_once_for_callers_that_come_together() {
    let size = effort(20_000_000, 200_000_000);
    let mut dev = Machine::developer(&[]);
    let pi = dev.board("pi", &[]);
    let program = dev.path("large");
    let mut file = fs::File::create(&program).expect("a file");
    file.write_all(b"#!/bin/sh\nstat -c %s \"$0\"; exit\n")
        .and_then(|()| file.set_len(size))
        .expect("written");
    let jobs = [(); 2].map(|()| Program::spawn("exec", dev.command(&["exec", &program]), &dev.node.dir));
    let cache = format!("{}/cache", pi.jobs_dir());
    // Each upload would create a new file.
    let inodes = jobs.map(|mut job| {
        assert_eq!(job.next_line(), Some(size.to_string()));
        let [name] = &entries(&cache)[..] else { panic!("{:?}", entries(&cache)) };
        fs::metadata(format!("{cache}/{name}"))
            .map(|file| (file.ino(), file.ctime(), file.ctime_nsec()))
            .expect("cached")
    });
    assert_eq!(inodes[0], inodes[1]);
}

#[test]
fn a_program_that_no_board_can_run_gets_a_clear_error() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let run = |name: &str, content: &[u8]| dev.run(&["exec", &dev.node.dir.file(name, content, 0o700)]);
    let mut mips64 = b"\x7fELF\x02\x02\x01\0\0\0\0\0\0\0\0\0\0\x02\0\x08\0\0\0\x01".to_vec();
    mips64.resize(64, 0);
    assert_fails(
        &run("foreign", &mips64),
        125,
        &["no board can run this program", "pi has no tag mips64, only: "],
    );
    assert_fails(
        &run("script", b"#!/no/such/loader\n"),
        125,
        &["pi cannot run the program", "lacks '/no/such/loader'"],
    );
    assert_fails(&run("text", b"hello"), 125, &["text': it is neither a program"]);
    assert_fails(
        &dev.run(&["exec", "uname", "-a"]),
        125,
        &["'uname'", "a program on this machine", "--shell"],
    );

    let mut dynamic = fs::read("/bin/true").expect("a program");
    let loader = dynamic.windows(4).position(|window| window == b"/ld-").expect("a dynamic loader");
    dynamic[loader + 1] = b'x';
    assert_fails(&run("dynamic", &dynamic), 125, &["the board lacks '/lib", "/xd-", "musl"]);
}

#[test]
#[ignore = "needs root"]
fn a_board_with_a_full_disk_says_so_and_another_board_takes_the_job() {
    let mut dev = Machine::developer(&[]);
    let small = dev.member("small", &["--allow-exec", "room lab", "--no-runner"]);
    let dir = small.path("disk");
    fs::create_dir(&dir).expect("a mount point");
    let script = "mount -t tmpfs -o size=1m none \"$1\" && exec \"$0\" runner --dir \"$1\" --control \"$2\"";
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", script, env!("CARGO_BIN_EXE_warren"), &dir, &small.control()]);
    let runner = Program::spawn("runner", command, &small.node.dir);
    runner.until_logged("running jobs in");
    dev.node.dir.file("data", vec![1; 2_000_000], 0o600);
    assert_fails(
        &dev.job(&["--send", "data"], "echo ran"),
        125,
        &["small cannot run the program", "disk is too full"],
    );
    assert_prints(&dev.job(&[], "echo ran"), "ran\n");

    let _large = dev.board("large", &[]);
    let mut busy = dev.start_job(&["--on", "large"], "echo ready; cat");
    busy.line_with("ready");
    let mut job = dev.start_job(&["--send", "data"], "echo ran");
    job.until_logged("small cannot run the program");
    busy.close_input();
    job.line_with("ran");
}
