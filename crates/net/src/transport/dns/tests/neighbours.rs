//! Search domains, and name servers that are slow, old or without TCP.

use super::*;

#[test]
fn both_families_come_from_the_first_completed_name_that_has_an_address() {
    let server = Server::start(|query| match (query.name.as_str(), query.kind) {
        ("pi.broken", _) => Answer::Code(RCODE::ServerFailure),
        ("pi.lan", "A") => one(query),
        ("pi.empty" | "pi.lan", _) => Answer::Records(vec![]),
        ("pi.example", _) => both_families(query),
        ("_dnsaddr.pi.lan", _) => Answer::Records(vec![txt("found")]),
        _ => Answer::Code(RCODE::NameError),
    });
    let machine = Machine::new(&[&server]);
    machine.resolv_conf("nameserver 127.0.0.1\nsearch none broken empty lan example");
    assert_eq!(machine.addresses("pi", Family::Any).expect("an address"), ["192.0.2.1"]);
    assert_eq!(machine.addresses("pi", Family::V6).expect("an address"), ["2001:db8::1"]);
    assert_eq!(smol::block_on(machine.resolver().texts("_dnsaddr.pi")).expect("a text"), ["found"]);
    for name in ["pi.", "nas"] {
        let error = machine.addresses(name, Family::Any).expect_err("no such name");
        assert_eq!(error.to_string(), format!("there is no host {name:?}"));
    }
}

#[test]
fn an_answer_after_the_last_query_counts() {
    let slow = Server::start(|_| Answer::Late(Duration::from_millis(1100), vec![a("192.0.2.1")]));
    let refusing = slow.sibling(|_| Answer::Code(RCODE::Refused));
    for servers in [&[&slow][..], &[&slow, &refusing]] {
        assert_eq!(
            Machine::new(servers).addresses("example.org", Family::V4).expect("an address"),
            ["192.0.2.1"]
        );
    }
}

#[test]
fn a_late_family_counts_if_the_other_may_lead_nowhere() {
    let server = Server::start(|query| match query.kind {
        "A" => Answer::Late(2 * limits::DNS_OTHER_FAMILY, vec![a("192.0.2.1")]),
        _ => Answer::Records(vec![aaaa("::1")]),
    });
    let ips = Machine::new(&[&server]).addresses("example.org", Family::Any);
    assert_eq!(ips.expect("addresses"), ["::1", "192.0.2.1"]);
}

#[test]
fn edns_spares_tcp_unless_a_datagram_is_longer_than_announced() {
    let server = Server::start(|query| {
        let count = if query.name == "six.example" { 6 } else { 300 };
        Answer::Records((0..count).map(|_| txt(&"x".repeat(100))).collect())
    });
    let machine = Machine::new(&[&server]);
    let count = |name| smol::block_on(machine.resolver().texts(name)).expect("texts").len();
    assert_eq!(count("six.example"), 6);
    assert!(server.queries().iter().all(|query| !query.by_tcp) && server.queries()[0].edns == Some(1232));
    assert_eq!(count("many.example"), 300);
}

#[test]
fn a_server_that_cannot_take_edns_is_asked_without() {
    let server = Server::start(|query| match (query.name.as_str(), query.edns) {
        (_, None) => one(query),
        ("formerr.example", _) => Answer::Code(RCODE::FormatError),
        ("notimp.example", _) => Answer::Code(RCODE::NotImplemented),
        ("header.example", _) => {
            Answer::Datagrams(vec![[&query.id.to_be_bytes()[..], &[0x81, 1], &[0; 8]].concat()])
        }
        ("servfail.example", _) => Answer::Code(RCODE::ServerFailure),
        _ => Answer::Silence,
    });
    let machine = Machine::new(&[&server]);
    for (name, rounds) in [("formerr", 1), ("notimp", 1), ("header", 1), ("servfail", 2), ("silent", 2)] {
        machine.resolv_conf(&format!("nameserver 127.0.0.1\noptions attempts:{rounds}"));
        assert_eq!(machine.addresses(&format!("{name}.example"), Family::V4).expect(name), ["192.0.2.1"]);
    }
}
