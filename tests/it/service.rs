//! `warren restart`, `down` and `logs`, on machines whose service manager is a script that runs a real node.

use std::process::Command;

use crate::net::{Dir, finish_command};

/// Builds a machine that has only loopback, and whose changes to `/etc` and `/usr` stay in memory.
///
/// The stand-ins for systemctl and for OpenWrt's init script both are `manager`. Its node fails to start if
/// `/run/broken` exists, and is not started if `/run/off` does. `try WORDS` prints the exit code and all output
/// of a command in one line.
const MACHINE: &str = r#"
    ip link set lo up; mount -t tmpfs none /run; cp "$0" /run/warren-program; cd /run
    mount -t tmpfs none /var/lib
    for dir in etc usr; do
        mkdir $dir.upper $dir.work
        mount -t overlay -o lowerdir=/$dir,upperdir=$dir.upper,workdir=$dir.work none /$dir || exit
    done
    rm -rf /etc/warren /usr/bin/warren /usr/local/lib/systemd/system/warren.service
    mkdir bin admin
    cat >bin/manager <<'END'
#!/bin/sh
echo "$*" >>/run/calls
node="/run/warren-program run --no-stdin --no-mdns --no-portmap --no-discovery --control $SOCKET"
case "$*" in
*is-enabled*) [ ! -e /run/off ] ;;
*is-active* | running) [ ! -e /run/off ] && [ ! -e /run/broken ] ;;
*restart*)
    [ ! -e /run/by-hand ] || exit 0
    /run/warren-program quit --control "$SOCKET" >/dev/null 2>&1
    flock /run/node.lock true
    [ -e /run/broken ] || [ -e /run/off ] || flock /run/node.lock $node --state-dir /run/node >/dev/null 2>&1 &
    ;;
esac
END
    printf '#!/bin/sh\necho journalctl "$@"\n' >bin/journalctl
    printf '#!/bin/sh\n[ "$1" = -f ] && echo later || printf "%%s\\n" one two three\n' >bin/logread
    chmod +x bin/*
    ln -s manager bin/systemctl
    user() { mkdir -p systemd/system user/0/warren; export SOCKET=/run/user/0/warren/control; }
    system() {
        mkdir -p systemd/system warren /etc/warren /var/lib/warren; touch /usr/bin/warren /etc/warren/warren.conf
        export SOCKET=/run/warren/control
    }
    procd() {
        mkdir -p warren /etc/init.d; touch /sbin/procd; cp bin/manager /etc/init.d/warren
        export SOCKET=/var/run/warren/control
    }
    try() { output=$(/run/warren-program "$@" 2>&1); echo $? $output; }
"#;

/// Runs a script on [`MACHINE`], and checks that each line of its output begins with the exit code and has the
/// text that is expected for it. The script's processes end with it.
#[track_caller]
fn check(script: &str, expected: &[(u8, &str)]) {
    let mut command = Command::new("unshare");
    command.args(["-mnpf", "--mount-proc", "--kill-child", "sh", "-c"]);
    command.args([&[MACHINE, script].concat(), env!("CARGO_BIN_EXE_warren")]);
    command.env_clear().env("PATH", "/run/bin:/usr/sbin:/usr/bin:/sbin:/bin").env("HOME", "/run/admin");
    let ended = finish_command(&Dir::new(), command);
    assert_eq!(ended.stdout.lines().count(), expected.len(), "{ended:?}");
    for (line, (code, text)) in ended.stdout.lines().zip(expected) {
        assert!(line.starts_with(&format!("{code} ")) && line.contains(text), "{text}: {ended:?}");
    }
}

#[test]
#[ignore = "needs root, for namespaces and overlay mounts"]
fn restart_returns_when_the_node_answers_and_reports_one_that_does_not_start() {
    for (manager, call, log) in [
        ("user", "--user --quiet --no-ask-password restart warren.service", "--user-unit=warren.service"),
        ("system", "--system --quiet --no-ask-password restart warren.service", "--unit=warren.service"),
        ("procd", "restart", "one two three"),
    ] {
        let script = r#"
            try restart; try status --control $SOCKET
            try restart --json; try status --control $SOCKET
            echo 0 $(grep restart calls | uniq)
            touch by-hand; try restart; rm by-hand
            touch broken; try restart; try restart"#;
        let expected = [
            (0, "its node answers"),
            (0, "advice"),
            (0, r#"{"event":"ok"}"#),
            (0, "advice"),
            (0, call),
            (1, "started by hand"),
            (1, "has not started"),
            (1, log),
        ];
        check(&[manager, script].concat(), &expected);
    }
}

#[test]
#[ignore = "needs root, for namespaces and overlay mounts"]
fn restart_neither_starts_a_service_that_is_off_nor_stops_one_for_an_invalid_file() {
    let script = r#"system
        touch off; try restart; rm off
        echo rooom den >/etc/warren/warren.conf; try restart
        echo 0 $(grep -c restart calls) restarts"#;
    check(script, &[(1, "switched off; 'sudo warren up'"), (2, "rooom"), (0, " 0 restarts")]);
    check("procd; touch off; try restart", &[(1, "'warren up' switches the service on")]);
}

#[test]
#[ignore = "needs root, for namespaces and overlay mounts"]
fn down_also_stops_a_node_that_the_service_manager_does_not_end() {
    // The stand-in for the service manager ignores `stop` and `down`.
    for manager in ["user", "system", "procd"] {
        let script = "; try restart; try down; try status --control $SOCKET";
        check(&[manager, script].concat(), &[(0, "its node answers"), (0, "is stopped"), (3, "not running")]);
    }
}

#[test]
#[ignore = "needs root, for namespaces and overlay mounts"]
fn logs_reads_the_log_of_each_service() {
    check(
        "user; try logs; try logs -n x; try logs --state-dir /run/other",
        &[(0, "--no-pager --user-unit=warren.service --lines=50"), (2, "'x'"), (1, "is not the service")],
    );
    check(
        "system; try logs --follow --lines 7",
        &[(0, "--no-pager --unit=warren.service --lines=7 --follow")],
    );
    check(
        "procd; echo $(try logs -n 2).; try logs -f -n 1; rm bin/logread; try logs",
        &[(0, "0 two three."), (0, "0 three later"), (127, "logread")],
    );
}

#[test]
#[ignore = "needs root, for namespaces and overlay mounts"]
fn without_a_service_manager_both_say_what_to_do() {
    check(
        "try restart; try logs",
        &[
            (1, "no service manager runs here; end the node"),
            (1, "no service manager runs here; the node logs"),
        ],
    );
}
