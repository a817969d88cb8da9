use std::{
    io::Write,
    net::{IpAddr, SocketAddr, UdpSocket},
    process::{Command, Stdio},
    sync::OnceLock,
    thread,
    time::{Duration, Instant},
};

use async_io::Timer;
use warren::internal::Forwarding;
use warren_lab::{Lab, Scratch};
use warren_net::internal::nat::{
    portmap::{Config, Event, Method, PortMapper, Protocol, RequestedMapping},
    report::{RouterReport, Support},
};

use crate::{
    alone::{ip, run_alone},
    home::{Home, WAN, at_home},
};

macro_rules! in_a_home {
    ($($test:ident => $child:ident($run:expr);)*) => {$(
        #[test]
        #[ignore = "needs root, iproute2, nftables and miniupnpd"]
        fn $test() {
            for program in ["miniupnpd", "nft"] {
                assert!(Command::new(program).arg("--version").output().is_ok(), "{program} is not installed");
            }
            assert_eq!(Lab::obstacle(), None);
            run_alone(concat!("portmap::", stringify!($child)));
        }

        #[test]
        #[ignore = "run in a process of its own"]
        fn $child() {
            at_home(|home| smol::block_on($run(home)));
        }
    )*};
}

in_a_home! {
    pcp_maps_renews_and_releases => child_pcp(|home| maps_and_releases(home, Method::Pcp));
    natpmp_maps_renews_and_releases => child_natpmp(|home| maps_and_releases(home, Method::NatPmp));
    upnp_maps_and_releases => child_upnp(|home| maps_and_releases(home, Method::Upnp));
    pcp_maps_again_after_the_gateway_was_restarted => child_pcp_restart(|home| maps_again(home, Method::Pcp));
    natpmp_maps_again_after_the_gateway_was_restarted =>
        child_natpmp_restart(|home| maps_again(home, Method::NatPmp));
    pcp_maps_again_after_a_crash => child_crash(maps_after_a_crash);
    the_first_method_that_works_is_used => child_fallback(falls_back);
    a_gateway_that_refuses_is_told => child_refused(is_refused_behind_a_carrier);
    a_gateway_that_appears_is_asked => child_appears(follows_the_route);
    a_gateway_is_found_among_many_routes_that_change => child_routes(finds_the_gateway_among_routes);
    pcp_opens_the_firewall_for_ipv6 => child_ipv6(|home| opens_ipv6(home, Method::Pcp));
    upnp_opens_the_firewall_for_ipv6 => child_upnp_ipv6(|home| opens_ipv6(home, Method::Upnp));
}

const LEASE: Duration = Duration::from_secs(4);

fn mapper(methods: &[Method], lease: Duration) -> PortMapper {
    let (mapper, future) = PortMapper::new(Config { methods: methods.to_vec(), lease, pinholes: true });
    smol::spawn(future).detach();
    mapper
}

fn udp(port: u16) -> RequestedMapping {
    RequestedMapping { protocol: Protocol::Udp, internal: port, external: port }
}

/// The next event, or a panic when the test takes longer than any machine needs.
async fn next(mapper: &PortMapper) -> Event {
    static BEGUN: OnceLock<Instant> = OnceLock::new();
    let end = *BEGUN.get_or_init(Instant::now) + Duration::from_secs(60);
    let late = async {
        Timer::at(end).await;
        panic!("what was to happen did not");
    };
    let event = smol::future::or(late, mapper.next()).await.expect("the future runs");
    println!("{event:?}");
    event
}

/// The next mapping of a protocol by a method at the gateway's address, and when it ends.
async fn mapped(mapper: &PortMapper, wanted: Protocol, by: Method) -> (SocketAddr, Instant) {
    mapped_at(mapper, wanted, by, WAN.into()).await
}

async fn mapped_at(mapper: &PortMapper, wanted: Protocol, by: Method, ip: IpAddr) -> (SocketAddr, Instant) {
    loop {
        if let Event::Mapped { protocol, external, method, until, .. } = next(mapper).await
            && (protocol, method, external.ip()) == (wanted, by, ip)
        {
            return (external, until);
        }
    }
}

async fn report(mapper: &PortMapper, is_it: impl Fn(&RouterReport) -> bool) -> RouterReport {
    loop {
        match next(mapper).await {
            Event::Report(report) if is_it(&report) => return report,
            _ => {}
        }
    }
}

async fn maps_and_releases(home: &mut Home, method: Method) {
    home.start_daemon(true);
    let socket = UdpSocket::bind("192.168.1.2:4001").expect("a socket");
    let external = SocketAddr::from((WAN, 4001));
    assert!(!home.reaches(external, &socket), "the firewall is closed");

    let mapper = mapper(&[method], LEASE);
    mapper
        .want(vec![udp(4001), RequestedMapping { protocol: Protocol::Tcp, internal: 4001, external: 4001 }]);
    let (udp, until) = mapped(&mapper, Protocol::Udp, method).await;
    assert_eq!(udp, external);
    assert_eq!(mapped(&mapper, Protocol::Tcp, method).await.0, external);
    assert!(home.reaches(external, &socket));

    {
        let (again, later) = mapped(&mapper, Protocol::Udp, method).await;
        assert!(again == external && later > until, "renewed");
        let (_, later) = mapped(&mapper, Protocol::Udp, method).await;
        assert!(later - until >= LEASE / 2);
        assert!(home.reaches(external, &socket), "after the first lease would have ended");
    }

    let begun = Instant::now();
    mapper.stop().await;
    println!("released in {:?}", begun.elapsed());
    assert!(!home.reaches(external, &socket), "released");
    assert!(!home.rules().contains("dnat"), "{}", home.rules());
}

async fn maps_again(home: &mut Home, method: Method) {
    home.start_daemon(true);
    let socket = UdpSocket::bind("192.168.1.2:4001").expect("a socket");
    let external = SocketAddr::from((WAN, 4001));
    // So long that a renewal cannot be what brings it back.
    let mapper = mapper(&[method], Duration::from_secs(3600));
    mapper.want(vec![udp(4001)]);
    assert_eq!(mapped(&mapper, Protocol::Udp, method).await.0, external);
    // A clock that has shown less than two seconds cannot be seen to begin again.
    Timer::after(Duration::from_secs(4)).await;
    home.kill_daemon();
    assert!(!home.reaches(external, &socket), "forgotten");
    let begun = Instant::now();
    home.start_daemon(true);
    assert_eq!(mapped(&mapper, Protocol::Udp, method).await.0, external);
    println!("mapped again after {:?}", begun.elapsed());
    assert!(home.reaches(external, &socket));
    mapper.stop().await;
}

/// miniupnpd lets only the nonce of a mapping renew or release it.
async fn maps_after_a_crash(home: &mut Home) {
    home.start_daemon(true);
    let files = Scratch::new().expect("a directory");
    let start = || {
        let launch = crate::warren().launch("node", &["run", "-l", "/ip4/0.0.0.0/tcp/4001"]).with_portmap();
        let node = launch
            .state(files.path("state"))
            .log_filter("warren_net::nat::portmap=debug")
            .start()
            .expect("a node");
        let begun = Instant::now();
        loop {
            let log = node.log().expect("a log");
            if log.contains("to this node (PCP)") {
                return node;
            }
            assert!(!log.contains("NOT_AUTHORIZED") && begun.elapsed() < Duration::from_secs(30), "{log}");
            thread::sleep(Duration::from_millis(20));
        }
    };
    start().kill().expect("it runs");
    assert!(home.rules().contains("dnat"), "the mapping outlasts the node");
    start().stop().expect("an end");
    assert!(!home.rules().contains("dnat"), "{}", home.rules());
}

async fn falls_back(home: &mut Home) {
    home.start_daemon(true);
    let all = mapper(&Method::ALL, LEASE);
    all.want(vec![udp(4001)]);
    let report = report(&all, |report| !report.is_ipv6 && report.external.is_some()).await;
    assert_eq!((report.gateway, report.own), (Some([192, 168, 1, 1].into()), Some([192, 168, 1, 2].into())));
    assert_eq!(
        (report.pcp, report.natpmp, report.upnp),
        (Support::Supported, Support::Untried, Support::Untried)
    );
    assert!(!report.double_nat && !report.not_needed);
    all.stop().await;

    home.kill_daemon();
    home.start_daemon(false);
    let all = mapper(&Method::ALL, LEASE);
    all.want(vec![udp(4001)]);
    mapped(&all, Protocol::Udp, Method::Upnp).await;
    all.stop().await;
}

/// miniupnpd does not map ports that nobody could reach.
async fn is_refused_behind_a_carrier(home: &mut Home) {
    home.move_behind_a_carrier();
    home.start_daemon(true);
    let mapper = mapper(&Method::ALL, LEASE);
    mapper.want(vec![udp(4001)]);
    let report = report(&mapper, |report| !report.is_ipv6 && report.upnp != Support::Untried).await;
    assert_eq!(report.pcp, Support::Refused("NO_RESOURCES".into()));
    assert!(report.double_nat && report.external.is_none(), "{report:?}");
    let advice = Forwarding::needed(&report).expect("nothing is mapped").to_string();
    assert!(advice.contains("the router has no public address"), "{advice}");
    mapper.stop().await;
}

async fn follows_the_route(home: &mut Home) {
    home.start_daemon(true);
    ip("route del default");
    let mapper = mapper(&[Method::Pcp], LEASE);
    mapper.want(vec![udp(4001)]);
    let v4 = |report: &RouterReport| !report.is_ipv6;
    assert!(report(&mapper, v4).await.not_needed, "no gateway");
    ip("route add default via 192.168.1.1");
    assert!(!report(&mapper, v4).await.not_needed);
    let (external, _) = mapped(&mapper, Protocol::Udp, Method::Pcp).await;
    ip("route del default");
    loop {
        if next(&mapper).await == (Event::Lost { protocol: Protocol::Udp, internal: 4001, external }) {
            break;
        }
    }
    mapper.stop().await;
}

/// A router that takes part in routing has thousands of routes, which never rest.
async fn finds_the_gateway_among_routes(home: &mut Home) {
    home.start_daemon(true);
    ip("route del default");
    let add = |n: u32| format!("route add 10.{}.{}.0/24 dev home\n", n >> 8, n & 255);
    let mut batch = Command::new("ip").args(["-batch", "-"]).stdin(Stdio::piped()).spawn().expect("ip");
    let mut lines = batch.stdin.take().expect("a pipe");
    lines.write_all((0..12_000).map(add).collect::<String>().as_bytes()).expect("ip reads");
    let changes = thread::spawn(move || {
        // Until `ip` is ended, or for longer than the test may take.
        for n in (0..2).cycle().take(10_000) {
            let change = ["route add 10.255.0.0/24 dev home\n", "route del 10.255.0.0/24 dev home\n"][n];
            if lines.write_all(change.as_bytes()).is_err() {
                return;
            }
            thread::sleep(Duration::from_millis(20));
        }
    });
    let mapper = mapper(&[Method::Pcp], LEASE);
    mapper.want(vec![udp(4001)]);
    assert!(report(&mapper, |report| !report.is_ipv6).await.not_needed, "no gateway");
    ip("route add default via 192.168.1.1");
    let begun = Instant::now();
    mapped(&mapper, Protocol::Udp, Method::Pcp).await;
    println!("mapped after {:?}", begun.elapsed());
    mapper.stop().await;
    batch.kill().expect("it runs");
    batch.wait().expect("it ends");
    changes.join().expect("no panic");
}

async fn opens_ipv6(home: &mut Home, method: Method) {
    home.start_daemon(method == Method::Pcp);
    ip("route del default");
    let own: IpAddr = "2001:db8:1::2".parse().expect("an address");
    let socket = UdpSocket::bind((own, 4001)).expect("a socket");
    let external = SocketAddr::from((own, 4001));
    assert!(!home.reaches(external, &socket), "the firewall is closed");
    let mapper = mapper(&Method::ALL, LEASE);
    mapper.want(vec![udp(4001)]);
    // Until the first lease has ended.
    for _ in 0..4 {
        assert_eq!(mapped_at(&mapper, Protocol::Udp, method, own).await.0, external);
    }
    assert!(home.reaches(external, &socket));
    mapper.stop().await;

    // A lease that does not end by itself, renewed by a second request.
    let socket = UdpSocket::bind((own, 4002)).expect("a socket");
    let mapper = self::mapper(&[method], Duration::from_secs(3600));
    mapper.want(vec![udp(4002)]);
    mapped_at(&mapper, Protocol::Udp, method, own).await;
    mapper.restart();
    let (external, _) = mapped_at(&mapper, Protocol::Udp, method, own).await;
    assert!(home.reaches(external, &socket));
    mapper.stop().await;
    let begun = Instant::now();
    while home.reaches(external, &socket) {
        assert!(begun.elapsed() < Duration::from_secs(20), "not released");
        Timer::after(Duration::from_millis(200)).await;
    }
}
