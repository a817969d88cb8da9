//! Terminals, the order of the outputs, and `--shell`.

use std::{fs, io::Read, process::Stdio};

use super::{Machine, assert_fails, assert_prints};
use crate::{net::finish_command, pty::Pty};

/// Prints the numbers of the streams that are terminals.
const TERMINALS: &str = "for n in 0 1 2; do test -t $n && printf $n; done; echo ' are terminals'";

#[test]
fn a_caller_at_a_terminal_gets_one_of_the_same_size_unless_it_declines() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let mut screen =
        Pty::of_size(dev.job_command(&[], &format!("{TERMINALS}; stty size; read a; echo \"<$a>\"")), 97, 31);
    assert_eq!(screen.shows("31 97\r\n"), "012 are terminals\r\n31 97\r\n");
    screen.press("ax\x7fb\n");
    assert_eq!(screen.shows("<ab>").matches("ax").count(), 1, "only one terminal echoes");
    assert_eq!(screen.child.wait().expect("ends").code(), Some(0));

    for (option, expected) in [("-T", " are terminals"), ("-n", "12 are terminals")] {
        assert_eq!(Pty::start(dev.job_command(&[option], TERMINALS)).shows("terminals"), expected);
    }
    assert_prints(&dev.job(&[], TERMINALS), " are terminals\n");
    assert_prints(&dev.job(&["-t"], &format!("{TERMINALS}; cat")), "012 are terminals\n");
    assert_fails(&dev.job(&["-t", "-T"], "true"), 2, &["-t cannot be combined"]);
}

#[test]
fn all_output_to_a_terminal_arrives_although_the_program_is_killed() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let mut screen = Pty::start(dev.job_command(&[], "seq 20000; kill -KILL $$"));
    assert_eq!(screen.shows("warren: ").lines().count(), 20_001);
}

#[test]
fn without_input_the_callers_input_is_left_for_the_next_command() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let mut input = fs::File::open(dev.node.dir.file("input", "next\n", 0o600)).expect("opens");
    let mut command = dev.job_command(&["-n"], "cat");
    command.stdin(input.try_clone().expect("a descriptor"));
    assert_prints(&finish_command(&dev.node.dir, command), "");
    assert_eq!(input.read(&mut [0; 9]).expect("reads"), 5);
}

#[test]
fn outputs_that_are_one_file_keep_their_order() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let log = fs::File::create(dev.path("log")).expect("a file");
    let mut command = dev.job_command(&[], "for n in $(seq 500); do echo out $n; echo error $n >&2; done");
    command.stdout(log.try_clone().expect("a descriptor")).stderr(Stdio::from(log));
    assert!(command.status().expect("runs").success());
    let expected: String = (1..=500).map(|number| format!("out {number}\nerror {number}\n")).collect();
    assert_eq!(fs::read_to_string(dev.path("log")).expect("a log"), expected);
}

#[test]
fn a_shell_runs_what_is_installed_on_the_board() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    assert_prints(&dev.run(&["exec", "--shell", "printf", "<%s>\\n", "a b", "$HOME;"]), "<a b>\n<$HOME;>\n");
    assert_prints(&dev.run(&["exec", "--shell", "echo a | tr a b"]), "b\n");
    assert_fails(&dev.run(&["exec", "--shell", "no-such-command"]), 127, &["not found"]);

    let mut screen = Pty::start(dev.command(&["exec", "--shell"]));
    screen.press("PS1=ready-$((6 * 7))\n");
    screen.shows("ready-42");
    screen.press("sh -c 'echo sleeps-$((6 * 7)); exec sleep 600'\n");
    screen.shows("sleeps-42");
    screen.press("\x03");
    screen.shows("ready-42");
    screen.press("exit 5\n");
    assert_eq!(screen.child.wait().expect("ends").code(), Some(5));
}
