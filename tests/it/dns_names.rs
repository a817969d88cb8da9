//! A DNS name works wherever an IP address does, and keeps working when its record changes.

use std::{fs, sync::Arc};

use warren::internal::Invitation;

use crate::net::{Dir, LOOPBACK, Node, free_port, until};

/// A machine on which `host.test` has the addresses that the test chooses. Its nodes share one state directory.
struct Machine(Arc<Dir>);

impl Machine {
    fn new(ips: &[&str]) -> Self {
        let machine = Machine(Arc::new(Dir::new()));
        fs::create_dir(machine.0.path("etc")).expect("a directory");
        machine.0.file("etc/resolv.conf", "nameserver 127.0.0.1\n", 0o600);
        machine.resolve_to(ips);
        machine
    }

    fn resolve_to(&self, ips: &[&str]) {
        let lines: Vec<String> = ips.iter().map(|ip| format!("{ip} host.test\n")).collect();
        self.0.file("etc/hosts", lines.concat(), 0o600);
    }

    fn start(&self, name: &str, options: &[&str]) -> Node {
        let words = [&["run"], options].concat();
        Node::start_with(Arc::clone(&self.0), name, &words, &[("PREFIX", &self.0.path(""))])
    }
}

fn quit(mut node: Node) {
    node.done("quit", &[]);
    assert_eq!(node.program.ends_within(std::time::Duration::from_secs(30)), Some(0));
}

#[test]
fn a_relay_with_a_name_answers_stun() {
    let port = free_port();
    let tcp = format!("/ip4/127.0.0.1/tcp/{port}");
    let quic = format!("/ip4/127.0.0.1/udp/{port}/quic-v1");
    let relay = Node::with_words("relay", &["relay", "--listen", &tcp, "--listen", &quic]);
    for (option, addr) in [
        ("--bootstrap", format!("/dns4/host.test/tcp/{port}")),
        ("--bootstrap", format!("/dns/host.test/udp/{port}/quic-v1")),
        ("--relay", format!("/dns4/host.test/tcp/{port}/p2p/{}", relay.peer)),
    ] {
        let options = ["--listen", "/ip4/127.0.0.1/udp/0/quic-v1", option, &addr];
        let mut ada = Machine::new(&["127.0.0.1"]).start("ada", &options);
        ada.event("nat");
        let shown = ada.done("peers", &[]).list("peers");
        let addrs: Vec<String> = shown.iter().flat_map(|peer| peer.texts("addrs")).collect();
        assert!(addrs.iter().any(|shown| shown.starts_with(&addr)), "{addrs:?}");
    }
}

#[test]
fn a_dial_goes_on_past_this_node_and_past_another_peer() {
    for transport in ["tcp/PORT", "udp/PORT/quic-v1"] {
        let transport = transport.replace("PORT", &free_port().to_string());
        let [first, second] = [1, 2].map(|host| format!("/ip4/127.0.0.{host}/{transport}"));
        let bob = Node::with_words("bob", &["run", "--no-discovery", "--listen", &second]);
        let name = format!("/dns4/host.test/{transport}");
        let start = |name, listen, bootstrap| {
            let options = ["--no-discovery", "--listen", listen, "--bootstrap", bootstrap];
            Machine::new(&["127.0.0.1", "127.0.0.2"]).start(name, &options)
        };
        let mut ada = start("ada", &first, &name);
        ada.event_of("peer_connected", &bob.peer);
        let of_bob = format!("{name}/p2p/{}", bob.peer);
        start("cy", LOOPBACK, &of_bob).event_of("peer_connected", &bob.peer);
    }
}

#[test]
fn an_invitation_finds_a_relay_that_has_moved_and_whose_first_record_is_dead() {
    let relay = Node::relay(&[]);
    let mut ada = Node::start("ada", &["--relay", &relay.addr]);
    until("a reservation", || (!ada.done("nat", &[]).texts("relays").is_empty()).then_some(()));
    let through = |host| {
        let relay = relay.addr.replace("/ip4/127.0.0.1/", host);
        format!("{relay}/p2p-circuit/p2p/{}", ada.peer).parse().expect("an address")
    };
    let addrs = vec![through("/ip4/127.0.0.2/"), through("/dns4/host.test/")];
    let invitation = Invitation { room: "den".parse().expect("a room"), addrs, secret: None };
    let mut bob = Machine::new(&["127.0.0.3", "127.0.0.1"]).start("bob", &["--listen", LOOPBACK]);
    bob.done("join", &[("room", &invitation.to_string())]);
    bob.event_of("peer_connected", &ada.peer);
    assert_eq!(bob.stat("dialFailures"), 1.0, "only the relay's old address fails");
}

#[test]
fn the_address_book_follows_a_name_after_a_restart() {
    let port = free_port();
    let start_bob = |ip: &str| {
        let listen = format!("/ip4/{ip}/tcp/{port}");
        Node::with_words("bob", &["run", "--secret-key-seed", "2", "--listen", &listen])
    };
    let machine = Machine::new(&["127.0.0.1"]);
    let bob = start_bob("127.0.0.1");
    let mut ada = machine.start("ada", &["--listen", LOOPBACK]);
    ada.done("connect", &[("addr", &format!("/dns4/host.test/tcp/{port}"))]);
    ada.meets(&bob);
    quit(ada);
    drop(bob);

    machine.resolve_to(&["127.0.0.2"]);
    let bob = start_bob("127.0.0.2");
    machine.start("ada", &["--listen", LOOPBACK]).meets(&bob);
}

/// Nobody dials the public address: the node only publishes it.
#[test]
fn an_external_name_is_published_with_its_address_and_invitations_keep_to_the_name() {
    let options = ["--listen", LOOPBACK, "--external", "/dns4/host.test/tcp/4001"];
    let mut ada = Machine::new(&["192.0.2.1"]).start("ada", &options);
    let published = "/ip4/192.0.2.1/tcp/4001".to_owned();
    until("the address", || ada.done("whoami", &[]).texts("external").contains(&published).then_some(()));
    let invitation: Invitation = ada.invitation("den").parse().expect("an invitation");
    let addrs: Vec<String> = invitation.addrs.iter().map(ToString::to_string).collect();
    assert!(addrs[0].starts_with("/dns4/host.test/"), "{addrs:?}");
    assert!(!addrs.concat().contains(&published), "{addrs:?}");
}
