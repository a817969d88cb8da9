//! Tests with a fake gateway on the loopback interface, which sends unusual responses.

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream, UdpSocket},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use socket2::{Domain, Socket, Type};
use warren_base::mutex::Mutex;

use super::*;

const LOCAL: Ipv4Addr = Ipv4Addr::LOCALHOST;
const MAP: Job = Job::Map { protocol: Protocol::Udp, internal: 4001, external: 4002, lease: 3600 };

/// A gateway that selects its response by the contents of the request. `{port}` stands for its own port. Characters are
/// sent as Latin-1.
struct FakeGateway {
    network: Network,
    requests: Arc<Mutex<Vec<String>>>,
}

type Responses = Vec<(&'static str, String)>;

impl FakeGateway {
    /// Responds to every search with this address of its description.
    fn new(location: &str, responses: Responses) -> Self {
        Self::found(vec![("", format!("HTTP/1.1 200 OK\r\nLOCATION: {location}\r\n\r\n"))], responses)
    }

    /// Responds to a search with all of `found` whose key occurs in it, and to a request with the first of `responses`.
    /// Without any, it closes the connection.
    fn found(found: Responses, responses: Responses) -> Self {
        let http = TcpListener::bind((LOCAL, 0)).expect("a port");
        let port = http.local_addr().expect("a port").port().to_string();
        let ssdp = UdpSocket::bind((LOCAL, 0)).expect("a port");
        let search = ssdp.local_addr().expect("a port");
        let own_port = port.clone();
        thread::spawn(move || {
            let mut buffer = [0; 1500];
            while let Ok((len, from)) = ssdp.recv_from(&mut buffer) {
                let search = String::from_utf8_lossy(&buffer[..len]);
                for (_, response) in found.iter().filter(|(word, _)| search.contains(word)) {
                    // The search may have ended already.
                    let _ = ssdp.send_to(&latin1(&response.replace("{port}", &own_port)), from);
                }
            }
        });
        let requests = Arc::default();
        let received = Arc::clone(&requests);
        thread::spawn(move || {
            for stream in http.incoming() {
                serve(stream.expect("a connection"), &responses, &port, &received);
            }
        });
        Self {
            network: Network { own: LOCAL.into(), gateway: search, search: [search; 2], is_slow: false },
            requests,
        }
    }

    fn run(&self, job: Job) -> Result<Done, Failure> {
        smol::block_on(run(self.network, None, job)).1
    }

    fn requests(&self, word: &str) -> usize {
        self.requests.lock().iter().filter(|request| request.contains(word)).count()
    }
}

fn serve(mut stream: TcpStream, responses: &Responses, port: &str, received: &Mutex<Vec<String>>) {
    let mut request = String::new();
    let mut buffer = [0; 4096];
    stream.set_read_timeout(Some(Duration::from_secs(5))).expect("a socket");
    while !(request.contains("\r\n\r\n") && (request.starts_with("GET") || request.contains("</s:Envelope>")))
    {
        match stream.read(&mut buffer) {
            Ok(len) if len > 0 => request.push_str(&String::from_utf8_lossy(&buffer[..len])),
            _ => return,
        }
    }
    received.lock().push(request.clone());
    let response = responses.iter().find(|(word, _)| request.contains(word));
    if let Some((_, response)) = response {
        // The client may have closed the connection already.
        let _ = stream.write_all(&latin1(&response.replace("{port}", port)));
        if response.contains("keep-alive") {
            // For as long as the test runs.
            std::mem::forget(stream);
        }
    }
}

fn latin1(text: &str) -> Vec<u8> {
    text.chars().map(|char| char as u8).collect()
}

const ROOT: &str = "http://127.0.0.1:{port}/root.xml";

fn ok(body: &str) -> String {
    format!("HTTP/1.1 200 OK\r\n\r\n{body}")
}

fn error(code: u16) -> String {
    format!("HTTP/1.1 500 Internal Server Error\r\n\r\n<e><errorCode>{code}</errorCode></e>")
}

fn description(kind: &str, url: &str) -> String {
    ok(&format!(
        "<root><service><serviceType>{kind}</serviceType><controlURL>{url}</controlURL></service></root>"
    ))
}

fn address(ip: &str) -> (&'static str, String) {
    ("#GetExternalIPAddress", ok(&format!("<NewExternalIPAddress>{ip}</NewExternalIPAddress>")))
}

const V2: &str = "urn:schemas-upnp-org:service:WANIPConnection:2";
const V1: &str = "urn:schemas-upnp-org:service:WANIPConnection:1";
const PPP: &str = "urn:schemas-upnp-org:service:WANPPPConnection:1";

fn gateway(kind: &str, add: Responses) -> FakeGateway {
    let known = vec![("GET /root.xml", description(kind, "/ctl")), address("198.51.100.7")];
    FakeGateway::new(ROOT, [known, add].concat())
}

fn mapped(port: u16, permanent: bool) -> Result<Done, Failure> {
    let external = SocketAddr::from(([198, 51, 100, 7], port));
    Ok(Done::Mapped { external, lease: 3600, permanent, was_lost: false })
}

#[test]
fn both_versions_map_ports() {
    let reserved = ok("<u:NewReservedPort>5005</u:NewReservedPort>");
    let second = gateway(V2, vec![("#AddAnyPortMapping", reserved)]);
    assert_eq!(second.run(MAP), mapped(5005, false));
    for kind in [V1, PPP] {
        let first = gateway(kind, vec![("#AddPortMapping", ok("<r/>"))]);
        assert_eq!(first.run(MAP), mapped(4002, false));
        for part in ["<NewInternalClient>127.0.0.1<", "<NewInternalPort>4001<", "<NewLeaseDuration>3600<"] {
            assert_eq!(first.requests(part), 1, "{part}");
        }
    }
}

#[test]
fn restrictions_of_a_gateway_are_followed() {
    let leases = vec![("<NewLeaseDuration>3600<", error(725)), ("#AddPortMapping", ok("<r/>"))];
    assert_eq!(gateway(V1, leases).run(MAP), mapped(4002, true));
    let same = vec![("<NewExternalPort>4001<", ok("<r/>")), ("#AddPortMapping", error(724))];
    assert_eq!(gateway(V1, same).run(MAP), mapped(4001, false));
    let taken = gateway(V1, vec![("<NewExternalPort>4002<", error(718)), ("#AddPortMapping", ok("<r/>"))]);
    let Ok(Done::Mapped { external, .. }) = taken.run(MAP) else { panic!("another port is free") };
    assert!(external.port() >= 1024 && external.port() != 4002);
    assert_eq!(taken.run(MAP), mapped(external.port(), false), "the same one after a crash");
    let full = gateway(V1, vec![("#AddPortMapping", error(718))]);
    assert_eq!(full.run(MAP), Err(Failure::Refused(describe(718))));
    assert_eq!(full.requests("#AddPortMapping"), limits::UPNP_TRIES);
    let never = gateway(V1, vec![("#AddPortMapping", error(402))]);
    assert_eq!(never.run(MAP), Err(Failure::Refused(describe(402))));
    assert_eq!(never.requests("#AddPortMapping"), 4, "two ports, with and without a lease");
}

#[test]
fn a_refused_mapping_is_varied() {
    let plain = |status| format!("HTTP/1.1 {status} X\r\n\r\nInternal error");
    let hidden = ok("<e><errorCode>402</errorCode></e>");
    for refusal in
        [error(401), error(402), error(501), error(606), hidden, plain(404), plain(500), String::new()]
    {
        let any = vec![("#AddAnyPortMapping", refusal.clone()), ("#AddPortMapping", ok("<r/>"))];
        assert_eq!(gateway(V2, any).run(MAP), mapped(4002, false), "no AddAnyPortMapping: {refusal}");
        if refusal != error(606) {
            let leased = vec![("<NewLeaseDuration>3600<", refusal.clone()), ("#Add", ok("<r/>"))];
            assert_eq!(gateway(V1, leased).run(MAP), mapped(4002, true), "no leases: {refusal}");
        }
        let taken = gateway(V1, vec![("<NewExternalPort>4002<", refusal.clone()), ("#Add", ok("<r/>"))]);
        let Ok(Done::Mapped { external, permanent, .. }) = taken.run(MAP) else { panic!("{refusal}") };
        assert!(external.port() != 4002 && !permanent, "another port, with a lease: {refusal}");
    }
}

#[test]
fn a_short_lease_is_replaced_only_after_a_renewal_without_effect() {
    let entry = "<e><NewInternalPort>4001</NewInternalPort><NewInternalClient>127.0.0.1</NewInternalClient>\
                 <NewLeaseDuration>600</NewLeaseDuration></e>";
    let capping = gateway(V1, vec![("#GetSpecific", ok(entry)), ("PortMapping", ok("<r/>"))]);
    let mut service = None;
    for deletions in [0, 1] {
        let (known, done) = smol::block_on(run(capping.network, service, MAP));
        assert!(matches!(done, Ok(Done::Mapped { lease: 600, was_lost: false, .. })), "{done:?}");
        assert_eq!(capping.requests("#DeletePortMapping"), deletions);
        service = known;
    }
}

#[test]
fn a_mapping_of_this_host_that_is_in_the_way_is_replaced() {
    for (client, port) in [("127.0.0.1", 4001), ("127.0.0.2", 4001), ("127.0.0.1", 4009)] {
        let entry = format!(
            "<e><NewInternalPort>{port}</NewInternalPort><NewInternalClient>{client}</NewInternalClient></e>"
        );
        let old = gateway(
            V1,
            vec![
                ("#GetSpecificPortMappingEntry", ok(&entry)),
                ("#DeletePortMapping", ok("<r/>")),
                ("#AddPortMapping", error(718)),
            ],
        );
        assert_eq!(old.run(MAP), Err(Failure::Refused(describe(718))));
        let is_own = client == "127.0.0.1" && port == 4001;
        assert_eq!(old.requests("#DeletePortMapping"), usize::from(is_own), "{client} {port}");
        assert_eq!(
            old.requests(
                "<NewExternalPort>4002</NewExternalPort><NewProtocol>UDP</NewProtocol><NewInternalPort>"
            ),
            1 + usize::from(is_own)
        );
    }
}

/// Gateways as they are: each of them maps the port, and none needs more time than a search.
#[test]
fn gateways_that_are_hard_to_find_map_ports() {
    let head = |lines: &str| format!("{lines}http://127.0.0.1:{{port}}/root.xml\r\n\r\n");
    let plain = head("HTTP/1.1 200 OK\r\nLOCATION: ");
    let other = plain.replace("root", "printer");
    for found in [
        vec![("upnp:rootdevice", plain.clone())],
        vec![("ssdp:all", plain.clone())],
        vec![("WANIPConnection:1", plain.clone())],
        vec![("WANPPPConnection:1", plain.clone())],
        vec![("", head("HTTP/1.0 200 OK\nServer: Caf\u{e9}\nLocation:"))],
        vec![("", plain.replace("127.0.0.1", "router.lan"))],
        vec![("", other.clone()), ("", plain.replace("root", "missing")), ("", plain.clone())],
        vec![("Device:1", other), ("upnp:rootdevice", plain)],
    ] {
        let name = format!("{found:?}");
        let printer = ok("<root><service><serviceType>urn:x:Print:1</serviceType></service></root>");
        let responses = vec![
            ("GET /printer.xml", printer),
            ("GET /root.xml", description(V1, "/ctl")),
            address("198.51.100.7"),
            ("#AddPortMapping", ok("<r/>")),
        ];
        let begun = Instant::now();
        assert_eq!(FakeGateway::found(found, responses).run(MAP), mapped(4002, false), "{name}");
        assert!(begun.elapsed() < limits::UPNP_SEARCH, "{name}");
    }
}

#[test]
fn gateways_with_odd_descriptions_map_ports() {
    let services = |before: &str, url: &str| {
        format!(
            "<service><serviceType>{V1}</serviceType>{before}<controlURL>{url}</controlURL></service></root>"
        )
    };
    let simple = format!("<root>{}", services("", "/ctl"));
    let len = simple.len();
    let many =
        "<service><serviceType>urn:x:A:1</serviceType><controlURL>/a</controlURL></service>".repeat(60);
    for description in [
        ok(&format!("\u{ef}\u{bb}\u{bf}<!DOCTYPE root SYSTEM \"x.dtd\">{simple}")),
        ok(&format!("<root><![CDATA[My & Router]]>{}", services("", "<![CDATA[/ctl]]>"))),
        ok(&format!("<root><n>Routeur \u{e9}</n>{}", services("", "/c&#116;l"))),
        ok(&format!("<root>{many}{}", services("", "/ctl"))),
        ok(&format!("<x:root xmlns:x='a'>{}", services("", "http://192.0.2.1:{port}/ctl")))
            .replace("</", "</x:"),
        ok(&format!("<root><URLBase>http://127.0.0.1:1/</URLBase>{}", services("", "ctl"))),
        ok(&format!("<root><URLBase></URLBase>{}", services("<controlURL/>", "ctl"))),
        format!("HTTP/1.1 200 OK\nConnection: keep-alive\n\n{simple}"),
        format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: keep-alive\r\n\r\n{simple}", len + 9),
        format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{simple}", len - 90),
        format!("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{len:X}\r\n{simple}"),
        format!("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{simple}"),
    ] {
        let responses = vec![
            ("GET /root.xml", description.clone()),
            ("POST /a", error(401)),
            (
                "POST /ctl HTTP/1.1\r\nHost: 127.0.0.1",
                ok("<NewExternalIPAddress>198.51.100.7</NewExternalIPAddress>"),
            ),
        ];
        let begun = Instant::now();
        assert_eq!(FakeGateway::new(ROOT, responses).run(MAP), mapped(4002, false), "{description}");
        assert!(begun.elapsed() < limits::UPNP_SEARCH, "{description}");
    }
}

#[test]
fn a_missing_mapping_counts_as_deleted() {
    let unmap = Job::Unmap { protocol: Protocol::Tcp, external: 4002 };
    assert_eq!(gateway(V2, vec![("#DeletePortMapping", ok("<r/>"))]).run(unmap), Ok(Done::Unmapped));
    assert_eq!(gateway(V2, vec![("#DeletePortMapping", error(714))]).run(unmap), Ok(Done::Unmapped));
}

#[test]
fn of_several_connections_the_public_one_is_used() {
    let service =
        |url| format!("<service><serviceType>{}</serviceType><controlURL>{url}</controlURL></service>", V1);
    let [down, inner, outer] = ["/down", "/inner", "/outer"].map(service);
    let ip = |ip| ok(&format!("<NewExternalIPAddress>{ip}</NewExternalIPAddress>"));
    let gateway_of_three = FakeGateway::new(
        ROOT,
        vec![
            ("GET /", ok(&format!("<root>{down}{inner}{outer}</root>"))),
            ("POST /down", ip("0.0.0.0")),
            ("POST /inner", ip("192.168.0.9")),
            ("#GetExternalIPAddress", ip("198.51.100.7")),
            ("POST /outer", ok("<r/>")),
        ],
    );
    assert_eq!(gateway_of_three.run(MAP), mapped(4002, false));
}

#[test]
fn a_connection_without_an_address_means_another_nat() {
    for (status, why) in
        [("Connected", NO_PUBLIC_ADDRESS), ("Disconnected", "the gateway has no external address")]
    {
        let status = ("#GetStatusInfo", ok(&format!("<NewConnectionStatus>{status}</NewConnectionStatus>")));
        let gateway = FakeGateway::new(ROOT, vec![("GET /", description(V1, "/ctl")), address(""), status]);
        assert_eq!(gateway.run(MAP), Err(Failure::Refused(why.into())));
    }
}

#[test]
fn a_late_response_counts_in_the_next_search() {
    let mut gateway = gateway(V1, vec![("#AddPortMapping", ok("<r/>"))]);
    let (slow, behind) = (UdpSocket::bind((LOCAL, 0)).expect("a port"), gateway.network.gateway);
    gateway.network.search = [slow.local_addr().expect("a port"); 2];
    gateway.network.is_slow = true;
    thread::spawn(move || {
        let mut buffer = [0; 1500];
        let (len, client) = slow.recv_from(&mut buffer).expect("a search");
        thread::sleep(limits::UPNP_SEARCH + Duration::from_millis(500));
        slow.send_to(&buffer[..len], behind).expect("a socket");
        while let Ok((len, from)) = slow.recv_from(&mut buffer) {
            if from == behind {
                slow.send_to(&buffer[..len], client).expect("a socket");
            }
        }
    });
    assert_eq!(gateway.run(MAP), mapped(4002, false));
}

#[test]
fn no_other_host_than_the_gateway_is_contacted() {
    // The client tries the other host's port at the gateway. This socket keeps other tests from listening there.
    let reserved = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    reserved.bind(&SocketAddr::from((LOCAL, 0)).into()).expect("a port");
    let port = reserved.local_addr().expect("a port").as_socket().expect("an IP address").port();
    let other_host = TcpListener::bind(("127.0.0.2", port)).expect("a port");
    other_host.set_nonblocking(true).expect("a socket");
    let url = format!("http://{}/root.xml", other_host.local_addr().expect("a port"));
    let start = Instant::now();
    assert!(matches!(FakeGateway::new(&url, vec![]).run(MAP), Err(Failure::Refused(_))));
    assert!(start.elapsed() < limits::UPNP_SEARCH + Duration::from_secs(2));
    let control = FakeGateway::new(ROOT, vec![("GET /", description(V2, &url))]);
    assert!(matches!(control.run(MAP), Err(Failure::Refused(_))));
    let redirect = format!("HTTP/1.1 302 Found\r\nLocation: {url}\r\n\r\n");
    let Err(Failure::Refused(why)) = FakeGateway::new(ROOT, vec![("GET /", redirect)]).run(MAP) else {
        panic!("redirects are refused")
    };
    assert!(why.ends_with("HTTP status 302"), "{why}");
    assert!(other_host.accept().is_err(), "no connection was made");
}

#[test]
fn documents_that_expand_or_do_not_end_have_no_service() {
    let entities = "<!DOCTYPE r [<!ENTITY a \"aaaaaaaa\"><!ENTITY b \"&a;&a;&a;&a;\">]><root>&b;</root>";
    assert_eq!(FakeGateway::new(ROOT, vec![("GET /", ok(entities))]).run(MAP), Err(Failure::NoResponse));
    let endless = ok(&"<a>".repeat(limits::UPNP_HTTP_BYTES));
    assert_eq!(FakeGateway::new(ROOT, vec![("GET /", endless)]).run(MAP), Err(Failure::NoResponse));
}

#[test]
fn an_endless_response_times_out() {
    let http = TcpListener::bind((LOCAL, 0)).expect("a port");
    let url = format!("http://{}/", http.local_addr().expect("a port"));
    let start = Instant::now();
    let fetched =
        smol::block_on(http::fetch(&Url::on(LOCAL.into(), (LOCAL, 0).into(), &url).expect("its address")));
    assert!(matches!(fetched, Err(http::Error::Timeout)), "{fetched:?}");
    assert!(start.elapsed() < limits::UPNP_HTTP + Duration::from_secs(5));
}
