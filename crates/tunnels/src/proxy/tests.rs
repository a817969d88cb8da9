use proptest::{collection::vec, prelude::*, test_runner::RngSeed};

use super::{
    fuzzing::{LOOPBACK, client, feed},
    http::{Body, Outgoing},
    socks::{CONNECT, IPV4, IPV6, NAME, NO_AUTHENTICATION, Parsed, VERSION, greeting, request},
    *,
};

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
    for name in ["a..b", "", "nas:80", &"n".repeat(255)] {
        assert_eq!(rejection_code(&connect_by_name(name, 80), request), Some(2), "{name}");
    }
}

/// Parses a request, whose lines are separated by `|`. The error is the status of the response.
fn parse_http(lines: &str) -> Result<Request, String> {
    let head = lines.replace('|', "\r\n") + "\r\n\r\n";
    http::request(head.as_bytes(), [192, 168, 2, 1].into())
        .map_err(|rejection| String::from_utf8_lossy(&rejection.reply[9..12]).into())
}

#[test]
fn a_page_that_addresses_the_port_gets_only_the_configuration_and_only_by_the_proxys_own_name() {
    for host in ["127.0.0.1:1080", "[::1]:1080", "[::1]", "LocalHost:1080", "192.168.2.1:1080"] {
        for path in ["/proxy.pac", "/http://nas.lan/", "//nas.lan/"] {
            assert_eq!(parse_http(&format!("GET {path} HTTP/1.1|Host: {host}")), Ok(Request::Autoconfig));
        }
    }
    for host in ["rebound.example:1080", "localhost.example", "nas.lan", "192.168.1.20:5000", ""] {
        assert_eq!(parse_http(&format!("GET / HTTP/1.1|Host: {host}")), Err("403".into()), "{host}");
    }
    for start in ["POST /", "POST /http://nas.lan/", "OPTIONS *", "GET nas.lan:80", "CONNECT /"] {
        assert_eq!(parse_http(&format!("{start} HTTP/1.1|Host: 127.0.0.1")), Err("400".into()), "{start}");
    }
}

#[test]
fn a_request_whose_target_or_length_is_unclear_is_refused() {
    for lines in [
        "CONNECT nas.lan HTTP/1.1",
        "CONNECT nas.lan:65536 HTTP/1.1",
        "GET https://nas.lan/ HTTP/1.1",
        "PUT http://nas/ HTTP/1.1|Content-Length: 1|Content-Length: 2",
        "PUT http://nas/ HTTP/1.1|Content-Length: 1|Transfer-Encoding: chunked",
        "PUT http://nas/ HTTP/1.1|Content-Length: +1",
        "PUT http://nas/ HTTP/1.1|Content-Length : 1",
        "PUT http://nas/ HTTP/1.1|Transfer-Encoding: gzip",
    ] {
        assert_eq!(parse_http(lines), Err("400".into()), "{lines}");
    }
    assert_eq!(parse_http("GET http://nas.lan\\x/ HTTP/1.1"), Err("403".into()));
}

#[test]
fn a_server_gets_the_origin_form_without_the_fields_for_the_proxy() {
    let lines = "POST HTTP://nas.lan?q HTTP/1.1|Host: other|Proxy-Authorization: secret|Connection: keep-alive|\
                 Cookie: a=b|Content-Length: 7";
    let head =
        "POST /?q HTTP/1.1\r\nHost: nas.lan\r\nCookie: a=b\r\nContent-Length: 7\r\nConnection: close\r\n\r\n";
    let outgoing = Outgoing { head: head.into(), body: Body::Bytes(7) };
    assert_eq!(
        parse_http(lines),
        Ok(Request::Plain(named_service("nas.lan", 80).expect("a name"), outgoing))
    );
}

#[test]
fn a_response_closes_its_connection_whatever_the_server_says() {
    let head =
        http::incoming(b"HTTP/1.1 200 OK\nconnection : Keep-Alive\nno field\nKeep-Alive: timeout=5\n\n");
    assert_eq!(head, b"HTTP/1.1 200 OK\nno field\nConnection: close\r\n\r\n");
}

#[test]
fn a_router_cannot_put_code_into_the_configuration() {
    let networks = autoconfig::valid_networks("10.0.0.0/8 \";alert(1);\" .fritz.box .\"+x+\" . fd00::1 ");
    let file = String::from_utf8(autoconfig::file((LOOPBACK, 1080).into(), &networks)).expect("text");
    assert!(
        file.contains(" localdomain fritz.box\";\nvar NETWORKS = \"10.0.0.0/8 fd00::1/128\";\n"),
        "{file}"
    );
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

    #[test]
    fn http_and_socks_name_the_same_destination(
        host in prop_oneof![
            "[a-z][a-z0-9-]{0,40}(\\.lan)?",
            any::<std::net::Ipv4Addr>().prop_map(|ip| ip.to_string()),
            any::<std::net::Ipv6Addr>().prop_map(|ip| format!("[{ip}]")),
        ],
        port in any::<u16>(),
        path in "([/?][!-{]{0,30})?",
    ) {
        let Parsed::Done(service) = request(&connect_by_name(&host, port)) else { panic!("{host}") };
        let connect = parse_http(&format!("CONNECT {host}:{port} HTTP/1.1"));
        prop_assert_eq!(connect, Ok(Request::Connect(service.clone())));
        let plain = parse_http(&format!("GET http://{host}:{port}{path} HTTP/1.1"));
        prop_assert!(matches!(&plain, Ok(Request::Plain(other, _)) if *other == service), "{:?}", plain);
    }

    #[test]
    fn a_login_in_the_target_changes_nothing(login in "[a-z.]{0,8}(:[a-z0-9:@%!$&'()*+,;=]{0,12})?") {
        for request in ["GET http://{}nas.lan:81/a@b?c@d", "GET http://{}[fd00::1]", "CONNECT {}nas.lan:443"] {
            let parse = |login: &str| parse_http(&format!("{} HTTP/1.1", request.replace("{}", login)));
            prop_assert!(parse("").is_ok());
            prop_assert_eq!(parse(&format!("{login}@")), parse(""));
        }
    }

    #[test]
    fn any_http_head_is_refused_or_passed_on_as_one_head(
        target in "(http://)?[a-c.:/@\\[\\]0-9]{0,12}",
        fields in "((Host|Connection|Content-Length|Transfer-Encoding|X)?[: \t]{0,2}(1|chunked|\r)?\r?\n){0,4}",
    ) {
        client(format!("PUT {target} HTTP/1.1\r\n{fields}\r\n").as_bytes());
        let response = format!("HTTP/1.1 200 OK\r\n{fields}\r\n");
        prop_assert!(fuzzing::response(response.as_bytes()));
    }

    #[test]
    fn any_list_of_a_router_becomes_harmless_words(list in "([ -~\n]{0,6}|\\.[a-z.]{0,5}|10\\.0\\.0\\.0/8|::| ){0,12}") {
        fuzzing::networks(list.as_bytes());
    }
}

proptest! {
    #[test]
    fn a_chunked_body_ends_before_the_next_request(chunks in vec("[0a\r\n]{1,40}".prop_map(String::into_bytes), 0..6)) {
        let mut body = Vec::new();
        for chunk in chunks {
            body.extend([format!("{:x}\r\n", chunk.len()).as_bytes(), &chunk, b"\r\n"].concat());
        }
        body.extend(b"0\r\n\r\n");
        let input = [&body[..], b"GET http://other.lan/ HTTP/1.1\r\nCookie: secret\r\n\r\n"].concat();
        prop_assert_eq!(fuzzing::chunked_body(&input), Some(body));
    }
}
