//! What is sent without being named: libraries, a crate's programs, and the files of `--project`.

use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    path::Path,
    process::Command,
};

use super::{Machine, assert_fails, assert_prints};
use crate::net::{Ended, finish_command};

impl Machine {
    /// Runs shell commands on this machine, in its folder.
    fn shell(&self, commands: &str) {
        let output =
            Command::new("sh").args(["-ec", commands]).current_dir(self.path("")).output().expect("runs");
        assert!(output.status.success(), "{output:?}");
    }

    /// Runs a job from a subfolder, with further variables.
    fn job_in(&self, folder: &str, variables: &[(&str, &str)], options: &[&str], script: &str) -> Ended {
        let mut command = self.job_command(options, script);
        command.current_dir(self.path(folder)).envs(variables.iter().copied());
        finish_command(&self.node.dir, command)
    }
}

/// Builds `build/test`, which needs a library by its own search path, and that one another by `LD_LIBRARY_PATH`.
/// It prints 7, and the path of the second library.
fn build_program_with_libraries(dev: &Machine) {
    dev.node.dir.file("inner.c", "int three(void) { return 3; }", 0o600);
    dev.node.dir.file("outer.c", "int three(void); int seven(void) { return three() + 4; }", 0o600);
    let main = "#define _GNU_SOURCE\n#include <dlfcn.h>\n#include <stdio.h>\nint seven(void);\nint main(void) { Dl_info found;\
        dladdr(dlsym(RTLD_DEFAULT, \"three\"), &found); printf(\"%d %s\\n\", seven(), found.dli_fname); }";
    dev.node.dir.file("test.c", main, 0o600);
    dev.shell(
        "mkdir build lib out
        cc -shared -fPIC -Wl,-soname,libinner.so.1 -o out/libinner.so.1.2 inner.c; ln -s libinner.so.1.2 out/libinner.so.1
        cc -shared -fPIC -Wl,-soname,libouter.so -o lib/libouter.so outer.c out/libinner.so.1
        cc -o build/test test.c -Llib -louter -ldl -Wl,-rpath,\"$PWD/lib\" -Wl,-rpath-link,out",
    );
}

fn run_program_with_libraries(dev: &Machine) -> Ended {
    build_program_with_libraries(dev);
    let mut command = dev.command(&["exec", "build/test"]);
    command.env("LD_LIBRARY_PATH", dev.path("out"));
    finish_command(&dev.node.dir, command)
}

#[test]
#[ignore = "needs root"]
fn a_program_finds_its_own_libraries_at_their_paths() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.confined_board("pi");
    assert_prints(&run_program_with_libraries(&dev), &format!("7 {}\n", dev.path("out/libinner.so.1")));
}

#[test]
fn a_program_that_is_not_confined_uses_the_libraries_that_were_sent() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.board("pi", &[]);
    let ended = run_program_with_libraries(&dev);
    assert!(ended.stdout.starts_with(&format!("7 {}/job-", pi.jobs_dir())), "{ended:?}");
}

#[test]
fn a_test_gets_the_programs_of_its_crate() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.board("pi", &[]);
    let tool = dev.node.dir.file("tool", "#!/bin/sh\necho \"$0\"\n", 0o700);
    let variables = [("CARGO_BIN_EXE_tool", &*tool), ("NEXTEST_BIN_EXE_TOKEN", "secret")];
    let ended = dev.job_in("", &variables, &[], "echo \"<$NEXTEST_BIN_EXE_TOKEN>\"; $CARGO_BIN_EXE_tool");
    assert!(ended.stdout.starts_with(&format!("<>\n{}/job-", pi.jobs_dir())), "{ended:?}");
}

#[test]
fn each_doctest_gets_a_process() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    // In one process, the first test would end the second, and the run would pass.
    let source = "//! ```\n//! std::process::exit(0);\n//! ```\n//! ```\n//! panic!();\n//! ```\n";
    let mut rustdoc = Command::new(Path::new(env!("CARGO")).with_file_name("rustdoc"));
    rustdoc.args(["--test", "--edition=2024", "--test-args=--test-threads=1"]);
    // The symbols are most of what would be linked and uploaded.
    rustdoc.arg("-Cstrip=symbols");
    rustdoc.args(["--test-runtool", env!("CARGO_BIN_EXE_warren"), "--test-runtool-arg=exec"]);
    rustdoc.arg(dev.node.dir.file("lib.rs", source, 0o600)).env_remove("CARGO_BIN_EXE_warren");
    rustdoc.env("WARREN_CONTROL", dev.control()).env("XDG_CACHE_HOME", dev.path("cache"));
    let ended = finish_command(&dev.node.dir, rustdoc);
    assert!(ended.code != Some(0) && ended.stdout.contains("1 passed; 1 failed"), "{ended:?}");
}

#[test]
fn a_script_finds_its_neighbours_and_a_crate_may_lack_a_sent_path() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    dev.shell("mkdir tests crate; echo 'echo helped' >tests/helper; ln -s helper tests/link");
    dev.node.dir.file("tests/run", "#!/bin/sh\n. \"$(dirname \"$0\")/link\"\n", 0o600);
    assert_prints(&dev.run(&["exec", "--send", "tests", "tests/run"]), "helped\n");
    assert_prints(
        &dev.job_in("crate", &[], &["--send", "../tests"], ". tests/helper; . ../tests/helper"),
        "helped\nhelped\n",
    );

    assert_fails(&dev.job_in("crate", &[], &["--send", "data"], "true"), 125, &["cannot send", "data"]);
    let variables = [("CARGO_MANIFEST_DIR", &*dev.path("crate"))];
    assert_fails(&dev.job_in("crate", &variables, &["--send", "data"], "true"), 0, &["'data' is not sent"]);
}

#[test]
fn a_project_is_what_git_tracks_as_it_is_now() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    dev.shell(
        "mkdir -p p/member; cd p; git init -q; echo .env >.gitignore; echo one >data; touch deleted member/Cargo.toml
        ln -s ../data member/link; git add .; rm deleted; touch .env untracked",
    );
    let list = "cat link; cd ..; find . ! -type d | sort";
    let files = "./.gitignore\n./data\n./member/Cargo.toml\n./member/link\n";
    assert_prints(&dev.job_in("p/member", &[], &["--project"], list), &format!("one\n{files}"));
    dev.shell("echo two >p/data");
    assert_prints(&dev.job_in("p/member", &[], &["--project"], list), &format!("two\n{files}"));
    assert_prints(&dev.job_in("p/member", &[], &[], "find .. -type f"), "");
}

#[test]
fn outside_git_a_project_is_the_cargo_workspace_without_ignored_files() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    // The tests' own folder may be in a repository and in a workspace.
    let outside =
        crate::net::Dir::with_prefix(&format!("{}/warren-project-", std::env::temp_dir().display()));
    let run = |folder: &str| {
        let mut command = dev.job_command(&["--project"], "cd ..; find . -type f | sort");
        command.current_dir(outside.path(folder));
        finish_command(&dev.node.dir, command)
    };
    assert_fails(&run(""), 125, &["no git repository and no cargo package"]);
    dev.shell(&format!(
        "cd {}; mkdir -p member/tests target out; echo '[workspace]' >Cargo.toml; echo secret >.gitignore
        touch member/Cargo.toml member/data member/tests/.fixture member/.env secret .env target/a out/CACHEDIR.TAG out/a",
        outside.path("")
    ));
    assert_prints(
        &run("member"),
        "./Cargo.toml\n./member/Cargo.toml\n./member/data\n./member/tests/.fixture\n",
    );
}

#[test]
fn a_file_that_changes_behind_its_old_time_and_size_is_sent_again() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    dev.shell("echo old >data; truncate -s 2M data");
    crate::net::until("a remembered hash", || {
        assert_prints(&dev.job(&["--send", "data"], "head -1 data"), "old\n");
        fs::read_dir(dev.path(".cache/warren-exec")).ok()?.next()?.ok()
    });
    dev.shell("touch -r data time; echo new | dd of=data conv=notrunc; touch -r time data");
    assert_prints(&dev.job(&["--send", "data"], "head -1 data"), "new\n");
}

#[test]
fn too_large_a_job_is_refused_before_its_upload() {
    let dev = Machine::developer(&[]);
    dev.shell("truncate -s 5G huge");
    assert_fails(&dev.job(&["--send", "huge"], "true"), 125, &["huge", "at most 4 GiB"]);
}

#[test]
fn a_result_keeps_the_permissions_of_the_file_that_it_replaces() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let private = dev.node.dir.file("private", "old", 0o600);
    symlink("/dev/null", dev.path("link")).expect("a link");
    assert_prints(&dev.job(&["--fetch", "private", "--fetch", "link"], "echo new | tee private >link"), "");
    assert_eq!(fs::read_to_string(&private).expect("a result"), "new\n");
    let mode = |path: String| fs::metadata(path).expect("a result").permissions().mode() & 0o777;
    assert_eq!((mode(private), mode(dev.path("link")) & 0o111), (0o600, 0));
}

#[test]
fn a_program_that_the_kernel_refuses_is_declined_and_not_given_to_a_shell() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let mut program = fs::read("/bin/true").expect("a program");
    program[18..20].copy_from_slice(b"\x77\x77");
    let ended = dev.run(&["exec", &dev.node.dir.file("foreign", program, 0o700)]);
    assert_fails(
        &ended,
        125,
        &["pi cannot run the program: the board does not run programs for that processor"],
    );
}
