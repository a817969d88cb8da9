use proptest::{collection::vec, prelude::*, test_runner::RngSeed};

use super::*;
use crate::app::frontend::fuzzing::socks::{client, feed};

fn connect(kind: u8, address: &[u8], port: u16) -> Vec<u8> {
    [&[VERSION, CONNECT, 0, kind], address, &port.to_be_bytes()].concat()
}

fn connect_by_name(name: &str, port: u16) -> Vec<u8> {
    connect(NAME, &[&[name.len() as u8], name.as_bytes()].concat(), port)
}

/// Returns the second byte of the reply with which a message is rejected.
fn rejection_code<T>(message: &[u8], parse: fn(&[u8]) -> Parsed<T>) -> Option<u8> {
    match feed(message, parse)? {
        (Parsed::Rejected(rejection), _) => Some(rejection.reply[1]),
        _ => None,
    }
}

#[test]
fn what_is_not_offered_gets_the_reply_code_for_it() {
    assert_eq!(rejection_code(&[5, 1, 2], greeting), Some(0xff));
    assert_eq!(rejection_code(&[5, 0], greeting), Some(0xff));
    assert_eq!(rejection_code(&[4, 1], greeting), Some(0xff));
    assert_eq!(rejection_code(&[5, 3, 0, 1, 0, 0, 0, 0, 0, 0], request), Some(7));
    assert_eq!(rejection_code(&[5, 1, 0, 9, 0], request), Some(8));
    for name in ["a..lan", "", "nas:80", &"n".repeat(255)] {
        assert_eq!(rejection_code(&connect_by_name(name, 80), request), Some(2), "{name}");
    }
}

#[test]
fn the_configuration_is_served_only_under_a_name_of_loopback() {
    for (host, is_served) in [("127.0.0.1:1080", true), ("[::1]:1080", true), ("rebound.example:1080", false)]
    {
        let text = format!("GET /proxy.pac HTTP/1.1\r\nHost: {host}\r\n\r\n");
        assert_eq!(autoconfig::request(text.as_bytes()) == Parsed::Done(()), is_served, "{host}");
    }
}

#[test]
fn a_router_cannot_put_code_into_the_configuration() {
    let file = autoconfig::file(([127, 0, 0, 1], 1080).into(), "10.0.0.0/8 \";alert(1);\" fd00::1 ");
    assert!(String::from_utf8_lossy(&file).contains("var NETWORKS = \"10.0.0.0/8 fd00::1/128\";\n"));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(1000) })]

    #[test]
    fn an_address_means_the_same_in_any_form_and_data_behind_it_is_not_read(
        ip in any::<IpAddr>(),
        port in any::<u16>(),
        data in vec(any::<u8>(), 0..9),
    ) {
        let binary = match ip {
            IpAddr::V4(ip) => connect(IPV4, &ip.octets(), port),
            IpAddr::V6(ip) => connect(IPV6, &ip.octets(), port),
        };
        let expected = Service::Port(Port { addr: (ip.to_canonical(), port).into(), is_udp: false });
        for message in [binary, connect_by_name(&ip.to_string(), port), connect_by_name(&format!("[{ip}]"), port)] {
            prop_assert_eq!(feed(&message[..message.len() - 1], request), None);
            let input = [message, data.clone()].concat();
            prop_assert_eq!(feed(&input, request), Some((Parsed::Done(expected.clone()), &data[..])));
        }
    }

    #[test]
    fn a_local_name_reaches_the_router_unchanged(name in "[a-z][a-z0-9-]{0,40}(\\.lan)?", port in any::<u16>()) {
        let message = connect_by_name(&name, port);
        prop_assert_eq!(request(&message), Parsed::Done(Service::Lan(LanService::Host(name, port))));
    }

    #[test]
    fn any_request_is_refused_or_leads_to_a_port(kind in 0..6u8, rest in vec(any::<u8>(), 0..300)) {
        client(&[&[VERSION, 1, NO_AUTHENTICATION, VERSION, CONNECT, 0, kind], &rest[..]].concat());
    }
}
