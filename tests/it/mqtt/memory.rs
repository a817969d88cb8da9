//! The memory budget, under the limit of OpenWrt's service.

use std::{
    fs,
    net::TcpStream,
    process::{Command, Stdio},
};

use warren_base::testing::effort;
use warren_lab::mqtt::{Client, RETAIN, packet, text};

use crate::net::{Dir, Json, LOOPBACK, Program, free_port, quiet, until, warren};

const ABSENT: [&str; 4] = ["a", "b", "c", "d"];

fn router(dir: &Dir, mqtt: &str, options: &[&str]) -> Program {
    let (usual, mut limited) = (warren(dir), Command::new("sh"));
    limited.env_clear().envs(usual.get_envs().filter_map(|(name, value)| Some((name, value?))));
    limited.args(["-c", r#"ulimit -d 24576 && exec "$0" "$@""#]).arg(usual.get_program());
    limited.args(quiet(&["run", "--json", "--no-discovery", "--listen", LOOPBACK]));
    limited.args(["--mqtt", mqtt, "--mqtt-room", "den", "--mqtt-public"]).args(options).stdin(Stdio::piped());
    Program::spawn("router", limited, dir)
}

fn status(router: &mut Program) -> Json {
    router.write("{\"cmd\":\"status\"}\n");
    Json::parse(&router.line_with("memoryBudgetBytes"))
}

fn anonymous_kb(router: &Program) -> usize {
    let status = fs::read_to_string(format!("/proc/{}/status", router.pid())).expect("a process");
    let rest = status.split_once("RssAnon:").expect("the field").1;
    rest.split_whitespace().next().and_then(|word| word.parse().ok()).expect("a number")
}

/// A client whose session outlasts its connection.
fn lasting(addr: &str, name: &str) -> Client {
    until("a session", || {
        let mut client = Client::new(TcpStream::connect(addr).ok()?).ok()?;
        client.send(&packet(0x10, &[&text("MQTT"), &[4, 0, 0, 0], &text(name)])).ok()?;
        (client.take(0x20).ok()?[1] == 0).then_some(client)
    })
}

#[test]
fn full_queues_make_way_for_retained_values_and_the_node_says_so() {
    let (dir, addr) = (Dir::new(), format!("127.0.0.1:{}", free_port()));
    let mut router = router(&dir, &addr, &["--no-remember"]);
    assert_eq!(status(&mut router).number("memoryBudgetBytes"), f64::from(12 << 20));
    let (idle, payload) = (anonymous_kb(&router), "x".repeat(10_000));
    let mut sensor = lasting(&addr, "sensor");
    for name in ABSENT {
        drop(lasting(&addr, name).subscribe(&format!("{name}/#")).expect("a subscription"));
    }
    for (flags, names) in [(0, &ABSENT[..]), (RETAIN, &["state"])] {
        for (number, name) in (0..200).flat_map(|number| names.iter().map(move |name| (number, name))) {
            sensor.publish(flags, &format!("{name}/{number:03}"), payload.as_bytes()).expect("a receipt");
            let growth = anonymous_kb(&router).saturating_sub(idle);
            assert!(growth < 12_000, "{growth} kB more at {name}/{number}");
        }
    }

    let status = status(&mut router);
    assert_eq!(status.text("memoryPressure"), "full");
    assert!(status.list("faults").iter().any(|fault| fault.text("subject") == "memory"), "{status:?}");
    router.until_logged("because a client is away");
    for name in ABSENT {
        assert_eq!(lasting(&addr, name).message(0).expect("a message"), format!("{name}/000 {payload}"));
    }
    let mut reader = sensor.subscribe("state/#").expect("a subscription");
    until("the kernel's buffers", || (self::status(&mut router).number("socketBytes") > 0.0).then_some(()));
    for number in 0..200 {
        assert_eq!(reader.message(RETAIN).expect("a value"), format!("state/{number:03} {payload}"));
    }
}

#[test]
fn a_history_in_a_tmpfs_does_not_fill_the_memory() {
    let (dir, addr) = (Dir::new(), format!("127.0.0.1:{}", free_port()));
    let history = format!("/dev/shm/warren-test-{}", std::process::id());
    let router = router(&dir, &addr, &["--history", &history]);
    let mut sensor = lasting(&addr, "sensor");
    // The history may take 4 MiB, a third of the memory budget.
    for _ in 0..effort(460, 600) {
        sensor.publish(0, "reading", &[b'x'; 10_000]).expect("a receipt");
    }
    drop(router);
    let bytes = fs::metadata(format!("{history}/history.db")).expect("a database").len();
    fs::remove_dir_all(&history).expect("removed");
    assert!((2 << 20..=4 << 20).contains(&bytes), "{bytes}");
}
