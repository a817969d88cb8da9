//! The start and the end of a node, and its files.

use std::{
    env, fs,
    io::{BufRead, BufReader},
    net::TcpListener,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use smol::Timer;
use warren::{Builder, ErrorKind, Event, Keypair, Start, Warren};

use crate::{Scratch, builder, family, kind, next_text, run};

const PROGRAM: &str = env!("CARGO_BIN_EXE_warren");

#[test]
fn a_wrong_setting_is_quoted() {
    let wrong: [(Builder, &str); 11] = [
        (builder("a\nb"), "nickname"),
        (builder("ada").bootstrap("nowhere"), "bootstrap 'nowhere' is not a multiaddr"),
        (builder("ada").bootstrap("/ip4/127.0.0.1/tcp/1/p2p/me"), "after /p2p/ comes the whole peer ID"),
        (builder("ada").relay("/ip4/127.0.0.1/tcp/4001"), "must end with /p2p/PEER"),
        (builder("ada").mailbox("/ip4/127.0.0.1/tcp/4001"), "must end with /p2p/PEER"),
        (builder("ada").relay("localhost"), "like /ip4/192.0.2.1/tcp/4001/p2p/PEER"),
        (builder("ada").mailbox("localhost"), "like /ip4/192.0.2.1/tcp/4001/p2p/PEER"),
        (builder("ada").state_dir(""), "state_dir '' is empty"),
        (builder("ada").state_dir("unused").key(Keypair::generate_ed25519()), "not both"),
        (builder("ada").history(Duration::MAX, usize::MAX), "too long"),
        (builder("ada").history_disk(1000), "too small"),
    ];
    for (builder, words) in wrong {
        let error = smol::block_on(builder.spawn()).expect_err(words);
        assert!(error.kind() == ErrorKind::Invalid && error.to_string().contains(words), "{error:?}");
    }
}

#[test]
fn a_port_is_taken_until_the_shutdown_and_calls_fail_afterwards() {
    run(async {
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let key = Keypair::generate_ed25519();
        let at_port = Warren::builder()
            .listen(format!("/ip4/127.0.0.1/tcp/{port}"))
            .listen(format!("/ip4/127.0.0.1/udp/{port}/quic-v1"));
        let node = at_port.clone().key(key.clone()).spawn().await?;
        assert_eq!((node.id(), node.addrs().await?.len()), (key.public().to_peer_id(), 2));
        assert_eq!(kind(at_port.clone().spawn().await), Some(ErrorKind::Network));
        let room = node.join("den").await?;
        let (mut chat, listener) = (room.chat().await?, node.listen("log", node.id()).await?);
        node.shutdown().await?;
        assert!(chat.next().await.is_none() && node.inbox().next().await.is_none());
        assert!(node.events().next().await.is_none());
        for failure in [kind(room.say("hello").await), kind(room.chat().await), kind(listener.accept().await)]
        {
            assert_eq!(failure, Some(ErrorKind::Stopped));
        }
        node.shutdown().await?;
        at_port.spawn().await?.shutdown().await
    });
}

#[test]
fn a_node_runs_until_its_last_handle_is_dropped() {
    run(async {
        let [(ada, home), (bob, room)] = family().await?;
        let (mut events, mut chat, id) = (ada.events(), room.chat().await?, bob.id());
        drop((bob, room));
        home.say("still there?").await?;
        assert_eq!(next_text(&mut chat).await?, "still there?");
        assert_eq!(ada.peers().await?.iter().map(|peer| peer.id()).collect::<Vec<_>>(), [id]);
        drop(chat);
        while !matches!(events.next().await.expect("ada runs"), Event::Disconnected { peer, .. } if peer == id)
        {
        }
        assert_eq!(home.members().await?, []);
        Ok(())
    });
}

#[test]
fn a_state_directory_keeps_identity_rooms_history_and_unread_messages() {
    run(async {
        let dir = Scratch::new();
        let stored = builder("ada").state_dir(dir.0.join("state")).history_dir(dir.0.join("history"));
        let (ada, bob) = (stored.clone().spawn().await?, builder("bob").spawn().await?);
        let home = ada.create_private("home").await?;
        home.publish_retained("valve", "open").await?;
        let room = bob.join(home.invite().await?).await?;
        room.say("I am here").await?;
        for text in ["first", "second"] {
            bob.send_direct(ada.id(), text).await?.delivered().await?;
        }
        assert_eq!(ada.inbox().next().await.expect("a message").text(), "first");
        ada.shutdown().await?;

        let again = stored.spawn().await?;
        assert_eq!(again.id(), ada.id());
        let unread = again.inbox().next().await.expect("a message");
        assert_eq!((unread.author(), unread.nick(), unread.text()), (bob.id(), "bob", "second"));
        let home = again.create_private("home").await?;
        assert_eq!(home.retained("#").await?.first().map(|value| value.payload()), Some(&b"open"[..]));
        let mut chat = room.chat().await?;
        again.dial(&bob.addrs().await?[0]).await?;
        home.say("the same room").await?;
        assert_eq!(next_text(&mut chat).await?, "the same room");
        again.shutdown().await
    });
}

#[test]
fn the_library_and_the_program_share_rooms_and_the_lock() {
    run(async {
        let dir = Scratch::new();
        let ada = builder("ada").spawn().await?;
        let home = ada.create_private("home").await?;
        let mut chat = home.chat().await?;
        let mut program = Command::new(PROGRAM)
            .args([
                "run",
                "--json",
                "--listen",
                "/ip4/127.0.0.1/tcp/0",
                "--control",
                "off",
                "--publish",
                "hello",
            ])
            .args(["--room", home.invite().await?.as_ref(), "--state-dir"])
            .arg(&dir.0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let hello = chat.next().await.expect("a message")?;
        let second = builder("bob").state_dir(&dir.0).spawn().await;
        home.say("welcome").await?;
        let mut lines = BufReader::new(program.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
        let has_answer = lines.any(|line| line.contains("welcome"));
        program.kill()?;
        program.wait()?;
        assert_eq!(
            (hello.payload(), has_answer, kind(second)),
            (&b"hello"[..], true, Some(ErrorKind::InUse))
        );

        let successor = builder("bob").state_dir(&dir.0).spawn().await?;
        assert!(successor.id() == hello.author() && successor.join("home").await?.is_private());
        assert_eq!(kind(builder("eve").state_dir(&dir.0).spawn().await), Some(ErrorKind::InUse));
        successor.shutdown().await
    });
}

#[test]
fn strangers_meet_at_a_relay_that_is_also_a_mailbox() {
    /// Ends the relay also if the test fails.
    struct Relay(Child);
    impl Drop for Relay {
        fn drop(&mut self) {
            // It may have ended already.
            let _ = self.0.kill().and_then(|()| self.0.wait());
        }
    }
    run(async {
        let (dir, key) = (Scratch::new(), Keypair::generate_secp256k1());
        let id = key.public().to_peer_id();
        let mut command = Command::new(PROGRAM);
        command.args([
            "relay",
            "--json",
            "--no-stdin",
            "--listen",
            "/ip4/127.0.0.1/tcp/0",
            "--control",
            "off",
        ]);
        command.args(["--mailbox-for", &id.to_string(), "--state-dir"]).arg(&dir.0);
        let mut relay = Relay(command.stdout(Stdio::piped()).spawn()?);
        let mut lines = BufReader::new(relay.0.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
        let is_address = |word: &&str| word.starts_with("/ip4/") && word.contains("/p2p/");
        let addr =
            lines.find_map(|line| line.split('"').find(is_address).map(String::from)).expect("an address");

        let away = builder("bob").key(key).bootstrap(&addr).relay(&addr).mailbox(&addr);
        let (ada, bob) = (builder("ada").bootstrap(&addr).spawn().await?, away.clone().spawn().await?);
        let den = ada.join("den").await?;
        let mut chat = den.chat().await?;
        bob.join("den").await?.say("hello").await?;
        assert_eq!(next_text(&mut chat).await?, "hello");
        while !bob.addrs().await?.iter().any(|addr| addr.to_string().contains("p2p-circuit")) {
            Timer::after(Duration::from_millis(50)).await;
        }
        bob.shutdown().await?;
        let receipt = ada.send_direct(id, "while you were away").await?;
        receipt.delivered().await?;
        assert_eq!(away.spawn().await?.inbox().next().await.expect("a message").id(), receipt.id());
        Ok(())
    });
}

#[test]
fn by_default_nodes_leave_neither_files_nor_threads_nor_sockets() {
    let home = Scratch::new();
    // The user has a private room of the name that the child uses, which is none of its business.
    run(async {
        let user = builder("user").state_dir(home.0.join("warren")).spawn().await?;
        user.create_private("family").await?;
        user.shutdown().await
    });
    let files = || {
        let dirs = [home.0.clone(), home.0.join("warren")];
        let entries = dirs.iter().flat_map(|dir| fs::read_dir(dir).expect("a directory"));
        let paths = entries.map(|entry| entry.expect("an entry").path());
        paths.map(|path| (fs::read(&path).ok(), path)).collect::<std::collections::BTreeSet<_>>()
    };
    let before = files();
    let output = Command::new(env::current_exe().expect("this program"))
        .args(["--exact", "life::child_starts_and_ends_nodes", "--ignored"])
        .envs(["HOME", "XDG_STATE_HOME", "XDG_RUNTIME_DIR", "TMPDIR"].map(|name| (name, &home.0)))
        .current_dir(&home.0)
        .output()
        .expect("a process");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && said.contains("1 passed"), "{said}");
    assert_eq!(files(), before);
}

#[test]
#[ignore = "another test runs it in a process of its own"]
fn child_starts_and_ends_nodes() {
    let count = |dir: &str| fs::read_dir(dir).expect("/proc").count();
    let round = async || {
        let [(ada, home), (bob, room)] = family().await?;
        let quic = builder("eve").listen("/ip4/127.0.0.1/udp/0/quic-v1").spawn().await?;
        assert!(!quic.join("family").await?.is_private());
        ada.dial(quic.addrs().await?.iter().find(|addr| addr.to_string().contains("quic")).expect("one"))
            .await?;
        let (listener, mut values) =
            (ada.listen("log", &home).await?, room.subscribe_from("#", Start::Retained).await?);
        home.publish_retained("valve", "open").await?;
        assert_eq!(next_text(&mut values).await?, "open");
        let _streams = (bob.connect(ada.id(), "log").await?, listener.accept().await?);
        bob.send_direct(ada.id(), "hello").await?.delivered().await?;
        for node in [ada, bob, quic] {
            node.shutdown().await?;
        }
        warren::Result::<()>::Ok(())
    };
    run(async {
        // The first round starts what stays: the reactor, and the thread of the timers.
        round().await?;
        let first = (count("/proc/self/fd"), count("/proc/self/task"));
        round().await?;
        assert_eq!(count("/proc/self/fd"), first.0);
        let began = Instant::now();
        // The thread of a node ends a moment after its shutdown.
        while count("/proc/self/task") > first.1 {
            assert!(began.elapsed() < Duration::from_secs(10), "a thread is left");
            Timer::after(Duration::from_millis(10)).await;
        }
        Ok(())
    });
}

/// Executors with several threads need that. The test is that this compiles.
const _: fn(Warren, warren::Room, warren::Subscription, warren::Listener, warren::Receipt) =
    |node, room, mut subscription, listener, receipt| {
        fn is_send(_: impl Send) {}
        fn is_shared(_: impl Send + Sync + Unpin + 'static) {}
        is_send(async {
            let mut stream = node.connect(node.id(), "log").await?;
            stream.write_all(b"").await?;
            let _ = (builder("ada").spawn().await, node.join("den").await, node.create_private("den").await);
            let _ = (node.listen("log", &room).await, listener.accept().await, node.dial("").await);
            let _ =
                (node.send_direct(node.id(), "").await, node.inbox().next().await, receipt.delivered().await);
            let _ = (room.publish("a", "").await, room.subscribe("#").await, subscription.next().await);
            let _ =
                (room.invite().await, room.flush().await, room.members().await, node.events().next().await);
            node.shutdown().await
        });
        is_shared((node, room, subscription, listener, receipt));
    };

#[test]
fn a_history_directory_that_cannot_be_made_is_an_error() {
    let refused =
        smol::block_on(builder("ada").history_dir("/dev/null/history").spawn()).expect_err("no node");
    assert!(
        refused.kind() == ErrorKind::Storage && refused.to_string().contains("/dev/null/history"),
        "{refused}"
    );
}

#[test]
fn a_leaf_and_its_hub_exchange_values() {
    run(async {
        let dir = Scratch::new();
        let hub = builder("office")
            .state_dir(dir.0.join("state"))
            .history_dir(dir.0.join("history"))
            .spawn()
            .await?;
        let (plant, leaf) = (hub.create_private("plant").await?, builder("cellar").spawn().await?);
        let room = leaf.join(plant.invite_leaves("sensor", Duration::from_secs(3600)).await?).await?;
        let (mut readings, mut commands) = (plant.subscribe("+/t").await?, room.subscribe("to/#").await?);
        room.publish("cellar/t", "4").await?;
        room.flush().await?;
        let reading = readings.next().await.expect("the hub runs")?;
        assert!(reading.device() == Some("cellar") && reading.taken() <= std::time::SystemTime::now());
        plant.publish("to/cellar/fan", "on").await?;
        assert_eq!(next_text(&mut commands).await?, "on");
        assert!(room.publish("attic/t", "4").await.is_err());
        hub.shutdown().await
    });
}

#[test]
fn a_restored_node_joins_an_unknown_public_room_only_on_purpose() {
    run(async {
        let [old, new] = [Scratch::new(), Scratch::new()];
        let ada = builder("ada").state_dir(&old.0).spawn().await?;
        ada.join("square").await?;
        ada.shutdown().await?;
        let backup = old.0.join("saved");
        for (verb, dir) in [("backup", &old.0), ("restore", &new.0)] {
            let ended = Command::new(PROGRAM).args([verb, "--state-dir"]).args([dir, &backup]).output();
            assert!(ended.as_ref().is_ok_and(|ended| ended.status.success()), "{ended:?}");
        }
        let ada = builder("ada").state_dir(&new.0).spawn().await?;
        ada.join("square").await?;
        assert_eq!(kind(ada.join("family").await), Some(ErrorKind::Denied));
        ada.join_public("family").await?;
        assert!(!ada.join("family").await?.is_private());
        ada.create_private("home").await?;
        assert_eq!(kind(ada.join_public("home").await), Some(ErrorKind::InUse));
        ada.shutdown().await
    });
}
