use std::net::Ipv4Addr;

use fastrand::Rng;
use proptest::prelude::*;

use super::{super::Suspicion, *};

const GATEWAY: Ipv4Addr = Ipv4Addr::new(192, 168, 1, 1);
const OWN: Ipv4Addr = Ipv4Addr::new(192, 168, 1, 2);
const EXTERNAL: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(198, 51, 100, 7)), 4001);
const UDP: RequestedMapping = RequestedMapping { protocol: Protocol::Udp, internal: 4001, external: 4001 };
const HOUR: u32 = 3600;

/// A core in virtual time.
struct Harness {
    core: GatewayCore,
    now: Instant,
    events: Vec<Event>,
    jobs: Vec<upnp::Job>,
}

impl Harness {
    fn new(methods: &[Method]) -> Self {
        let rng = Rng::with_seed(7);
        let mut core = GatewayCore::new(methods.to_vec(), HOUR, GATEWAY.into(), OWN.into(), [7; 32], rng);
        let now = Instant::now();
        core.set_wanted(&[UDP], now);
        Self { core, now, events: Vec::new(), jobs: Vec::new() }
    }

    /// The datagrams that the core sends now.
    fn sent(&mut self) -> Vec<Vec<u8>> {
        let mut sent = Vec::new();
        while let Some(action) = self.core.poll() {
            match action {
                GatewayAction::Send(datagram) => sent.push(datagram),
                GatewayAction::Job(job) => self.jobs.push(job),
                GatewayAction::Event(event) => self.events.push(event),
            }
        }
        sent
    }

    fn sent_one(&mut self) -> Vec<u8> {
        let mut sent = self.sent();
        assert_eq!(sent.len(), 1, "{sent:?}");
        sent.remove(0)
    }

    /// Waits until the next timeout. Returns how long that took.
    fn wait(&mut self) -> Duration {
        let due = self.core.timeout().expect("a timeout is due");
        let waited = due.saturating_duration_since(self.now);
        self.now += waited;
        self.core.handle_timeout(self.now);
        waited
    }

    fn receives(&mut self, datagram: &[u8]) {
        self.core.handle_datagram(datagram, self.now);
    }

    /// The gateway grants a request, with this epoch.
    fn grants(&mut self, request: &[u8], epoch: u32) {
        self.receives(&pcp::response(request, 0, epoch, HOUR, EXTERNAL));
    }

    fn mapped(&mut self) -> Option<(SocketAddr, Method)> {
        self.sent();
        self.events.drain(..).rev().find_map(|event| match event {
            Event::Mapped { external, method, .. } => Some((external, method)),
            _ => None,
        })
    }

    fn lost(&mut self) -> bool {
        self.sent();
        self.events.drain(..).any(|event| matches!(event, Event::Lost { external: EXTERNAL, .. }))
    }

    fn report(&self) -> &RouterReport {
        &self.core.report
    }
}

/// A core with a mapping by PCP, and its request.
fn mapped() -> (Harness, Vec<u8>) {
    let mut harness = Harness::new(&Method::ALL);
    let request = harness.sent_one();
    harness.grants(&request, 1000);
    assert_eq!(harness.mapped(), Some((EXTERNAL, Method::Pcp)));
    (harness, request)
}

#[test]
fn a_mapping_is_renewed_at_half_of_its_lease() {
    let (mut harness, request) = mapped();
    let start = harness.now;
    for round in 1..4 {
        let waited = harness.wait().as_secs();
        assert!((1800..=2250).contains(&waited), "{waited} s");
        let renewal = harness.sent_one();
        assert_eq!(renewal[..42], request[..42], "the same nonce and port");
        assert_eq!(renewal[42..44], 4001u16.to_be_bytes(), "the port that it has");
        harness.grants(&renewal, 1000 + (harness.now - start).as_secs() as u32);
        assert_eq!(harness.mapped(), Some((EXTERNAL, Method::Pcp)), "{round}");
    }
    assert_eq!(harness.report().pcp, Support::Supported);
    assert_eq!((harness.report().external, harness.report().double_nat), (Some(EXTERNAL.ip()), false));
}

#[test]
fn renewals_are_repeated_at_growing_intervals_until_the_lease_ends() {
    let (mut harness, _) = mapped();
    let mut waits = vec![harness.wait()];
    while !harness.lost() {
        waits.push(harness.wait());
        assert!(waits.len() < 30, "{waits:?}");
    }
    let total: Duration = waits.iter().sum();
    assert_eq!(total.as_secs(), u64::from(HOUR));
    assert_eq!(waits[1..4], limits::PORTMAP_QUICK);
    let grow = &waits[4..waits.len() - 1];
    assert!((2.7..3.3).contains(&grow[0].as_secs_f64()), "{grow:?}");
    for pair in grow.windows(2) {
        let factor = pair[1].as_secs_f64() / pair[0].as_secs_f64();
        assert!((1.6..2.5).contains(&factor), "{grow:?}");
    }
}

#[test]
fn without_a_response_all_methods_are_tried_and_then_backed_off() {
    let mut harness = Harness::new(&Method::ALL);
    let start = harness.now;
    let mut requests = harness.sent();
    while harness.jobs.is_empty() {
        harness.wait();
        requests.extend(harness.sent());
    }
    let versions: Vec<u8> = requests.iter().map(|request| request[0]).collect();
    assert_eq!(versions, [2, 2, 2, 0, 0, 0], "three times PCP, three times NAT-PMP");
    assert_eq!(harness.now - start, 2 * limits::PORTMAP_QUICK.iter().sum::<Duration>());
    for factor in [1, 2, 4, 8, 16, 32, 64, 64] {
        harness.jobs.clear();
        harness.core.handle_job(Err(upnp::Failure::NoResponse), harness.now);
        harness.sent();
        let pause = harness.wait().div_duration_f64(factor * limits::PORTMAP_PAUSE);
        assert!((0.89..1.11).contains(&pause), "{pause}");
        harness.sent();
        while harness.jobs.is_empty() {
            harness.wait();
            harness.sent();
        }
    }
    let no_response = Support::Silent;
    let report = harness.report();
    assert_eq!([&report.pcp, &report.natpmp, &report.upnp], [&no_response; 3]);
}

#[test]
fn another_version_leads_to_natpmp() {
    let mut harness = Harness::new(&Method::ALL);
    harness.sent_one();
    harness.receives(&[0, 128, 0, 1, 0, 0, 0, 9]);
    assert_eq!(harness.sent_one(), natpmp::ADDRESS);
    harness.receives(&[0, 128, 0, 0, 0, 0, 0, 9, 198, 51, 100, 7]);
    assert_eq!(harness.sent_one(), natpmp::map(Protocol::Udp, 4001, 4001, HOUR));
    let granted = [0, 129, 0, 0, 0, 0, 0, 9, 0x0f, 0xa1, 0x0f, 0xa1, 0, 0, 0x0e, 0x10];
    harness.receives(&granted);
    assert_eq!(harness.mapped(), Some((EXTERNAL, Method::NatPmp)));
    harness.receives(&granted);
    assert_eq!(harness.mapped(), None, "a repeated response");

    harness.wait();
    assert_eq!(harness.sent().len(), 2, "a renewal requests the address, too");
    harness.receives(&[0, 128, 0, 0, 0, 0, 8, 0, 203, 0, 113, 9]);
    assert!(harness.lost(), "the address has changed");
}

#[test]
fn a_closed_port_leads_to_upnp_at_once() {
    let mut harness = Harness::new(&Method::ALL);
    harness.sent_one();
    harness.core.handle_unreachable(harness.now);
    assert!(harness.sent().is_empty());
    let (protocol, internal, external, lease) = (Protocol::Udp, 4001, 4001, HOUR);
    assert_eq!(harness.jobs, [upnp::Job::Map { protocol, internal, external, lease }]);
    let done = upnp::Done::Mapped { external: EXTERNAL, lease, permanent: true, was_lost: false };
    harness.core.handle_job(Ok(done), harness.now);
    assert_eq!(harness.mapped(), Some((EXTERNAL, Method::Upnp)));
    assert!(harness.report().permanent);
    assert_eq!(harness.wait(), limits::PORTMAP_UPNP_RENEWAL);
    harness.sent();
    assert_eq!(harness.jobs.len(), 2, "renewed, in case that the gateway has lost it");
    harness.core.handle_job(Err(upnp::Failure::NoResponse), harness.now);
    assert_eq!(harness.mapped(), None);
    assert!(harness.wait() < Duration::from_secs(4), "it is repeated");

    harness.sent();
    harness.jobs.clear();
    harness.core.handle_job(Ok(done), harness.now);
    harness.core.set_wanted(&[], harness.now);
    harness.sent();
    assert_eq!(harness.jobs, [upnp::Job::Unmap { protocol, external }]);
    assert!(!harness.core.is_released());
    harness.core.handle_job(Ok(upnp::Done::Unmapped), harness.now);
    assert!(harness.core.is_released() && harness.lost());
}

#[test]
fn a_swept_mapping_is_renewed_often_until_the_gateway_is_trusted_again() {
    let (mut harness, _) = mapped();
    let (start, due) = (harness.now, harness.core.timeout());
    harness.core.handle_suspicion(Suspicion::Unreached(OWN.into()), start);
    assert_eq!(harness.core.timeout(), due, "not an address of this gateway");
    harness.core.handle_suspicion(Suspicion::Unreached(EXTERNAL.ip()), start);
    let waits: [Duration; 45] = std::array::from_fn(|_| {
        let waited = harness.wait();
        let renewal = harness.sent_one();
        harness.grants(&renewal, 1000 + (harness.now - start).as_secs() as u32);
        waited
    });
    assert_eq!(waits[..2], [Duration::ZERO, limits::PORTMAP_SWEPT]);
    assert!(waits[44] >= limits::PORTMAP_LEASE / 2 && harness.report().ends_early);
}

#[test]
fn a_relayed_peer_each_second_causes_few_renewals() {
    let (mut harness, _) = mapped();
    let mut renewals = 0;
    for second in 1..HOUR {
        harness.now += Duration::from_secs(1);
        harness.core.handle_suspicion(Suspicion::Relayed, harness.now);
        harness.core.handle_timeout(harness.now);
        for renewal in harness.sent() {
            harness.grants(&renewal, 1000 + second);
            renewals += 1;
        }
    }
    assert!((5..12).contains(&renewals), "{renewals}");
}

const NO_RESOURCES: u8 = 8;

#[test]
fn a_refusal_lasts_as_long_as_the_gateway_requests() {
    for (lifetime, pauses) in [(0, 30..=30), (600, 600..=600), (u32::MAX, 1800..=1800)] {
        let mut harness = Harness::new(&[Method::Pcp]);
        let request = harness.sent_one();
        harness.receives(&pcp::response(&request, NO_RESOURCES, 5, lifetime, EXTERNAL));
        assert!(harness.sent().is_empty());
        assert_eq!(harness.report().pcp, Support::Refused("NO_RESOURCES".into()));
        let pause = harness.wait().as_secs();
        assert!(pauses.contains(&pause), "{pause} s");
        let request = harness.sent_one();
        harness.grants(&request, 5 + pause as u32);
        assert_eq!(harness.mapped(), Some((EXTERNAL, Method::Pcp)));
    }
}

#[test]
fn a_gateway_without_room_for_a_second_mapping_keeps_the_first() {
    let (mut harness, _) = mapped();
    let tcp = RequestedMapping { protocol: Protocol::Tcp, ..UDP };
    harness.core.set_wanted(&[UDP, tcp], harness.now);
    let request = harness.sent_one();
    harness.receives(&pcp::response(&request, NO_RESOURCES, 1000, 0, EXTERNAL));
    assert!(harness.sent().is_empty() && !harness.lost());
    assert_eq!(harness.wait(), limits::PORTMAP_ERROR[0]);
}

#[test]
fn any_error_of_the_first_request_leads_to_the_next_method() {
    for code in 2..=13 {
        let mut harness = Harness::new(&Method::ALL);
        let request = harness.sent_one();
        harness.receives(&pcp::response(&request, code, 5, 1800, EXTERNAL));
        assert_eq!(harness.sent_one(), natpmp::ADDRESS);
        assert_eq!(harness.report().pcp, Support::Refused(pcp::name(code).into()));
    }
}

#[test]
fn responses_to_other_requests_are_ignored() {
    let mut harness = Harness::new(&Method::ALL);
    let request = harness.sent_one();
    for (at, what) in [(24, "nonce"), (36, "protocol"), (40, "port")] {
        let mut other = request.clone();
        other[at] ^= 1;
        harness.grants(&other, 5);
        assert_eq!(harness.mapped(), None, "{what}");
    }
    harness.receives(&request);
    assert_eq!(harness.mapped(), None, "our own request");
}

#[test]
fn all_mappings_are_renewed_after_a_restart_of_the_gateway() {
    let mut harness = Harness::new(&Method::ALL);
    let tcp = RequestedMapping { protocol: Protocol::Tcp, ..UDP };
    harness.core.set_wanted(&[UDP, tcp], harness.now);
    let requests = harness.sent();
    requests.iter().for_each(|request| harness.grants(request, 1000));
    harness.sent();
    harness.wait();
    let request = harness.sent_one();
    harness.grants(&request, 3);
    let other = harness.sent_one();
    assert_ne!(other[36], request[36], "the other protocol, at once");
}

#[test]
fn announced_restarts_cause_a_limited_number_of_renewals() {
    let announcement = |epoch: u8| [&[2, 128, 0, 0, 0, 0, 0, 0, 0, 0, 0, epoch][..], &[0; 12]].concat();
    let (mut harness, _) = mapped();
    harness.now += Duration::from_secs(100);
    let fits: Vec<u8> = [&[2, 128, 0, 0, 0, 0, 0, 0][..], &1100u32.to_be_bytes(), &[0; 12]].concat();
    harness.core.handle_announcement(&fits, harness.now);
    assert!(harness.core.timeout().expect("a renewal") > harness.now + limits::PORTMAP_ANNOUNCED);
    harness.core.handle_announcement(&announcement(0), harness.now);
    assert!(harness.wait() <= limits::PORTMAP_ANNOUNCED);
    let request = harness.sent_one();
    harness.grants(&request, 5);
    assert_eq!(harness.mapped(), Some((EXTERNAL, Method::Pcp)));
    harness.core.handle_announcement(&announcement(0), harness.now);
    assert!(harness.wait() > limits::PORTMAP_ANNOUNCED, "too soon after the latest one");
}

#[test]
fn a_private_external_address_is_reported_but_not_published() {
    let mut harness = Harness::new(&Method::ALL);
    let request = harness.sent_one();
    let carrier = SocketAddr::from(([100, 64, 7, 7], 4001));
    harness.receives(&pcp::response(&request, 0, 5, HOUR, carrier));
    assert_eq!(harness.mapped(), None);
    assert!(harness.report().double_nat);
    assert_eq!(harness.report().external, Some(carrier.ip()));
    assert!(harness.wait().as_secs() >= 1800, "it is kept");
    assert_eq!(harness.sent().len(), 1);
}

#[test]
fn a_nonce_depends_on_the_secret_and_the_mapping_only() {
    let nonce = |secret, gateway: Ipv4Addr, wanted, seed| {
        let rng = Rng::with_seed(seed);
        let mut core =
            GatewayCore::new(vec![Method::Pcp], HOUR, gateway.into(), OWN.into(), [secret; 32], rng);
        core.set_wanted(&[wanted], Instant::now());
        core.mappings[0].nonce
    };
    let first = nonce(1, GATEWAY, UDP, 1);
    assert_eq!(nonce(1, GATEWAY, UDP, 2), first);
    assert_ne!(nonce(2, GATEWAY, UDP, 1), first);
    assert_ne!(nonce(1, [10, 0, 0, 1].into(), UDP, 1), first);
    assert_ne!(nonce(1, GATEWAY, RequestedMapping { internal: 4002, ..UDP }, 1), first);
}

#[test]
fn another_nat_stays_known_from_round_to_round() {
    let mut harness = Harness::new(&[Method::Upnp]);
    for (why, is_double) in [(upnp::NO_PUBLIC_ADDRESS, true), ("the gateway has no external address", false)]
    {
        harness.core.handle_job(Err(upnp::Failure::Refused(why.into())), harness.now);
        harness.wait();
        assert_eq!(harness.report().double_nat, is_double);
    }
}

#[test]
fn an_unwanted_mapping_is_deleted() {
    let (mut harness, request) = mapped();
    harness.core.set_wanted(&[], harness.now);
    let deletion = harness.sent_one();
    assert_eq!(deletion[4..8], [0; 4], "a lifetime of 0");
    assert_eq!(deletion[24..42], request[24..42], "the same mapping");
    assert!(!harness.core.is_released());
    harness.grants(&request, 1000);
    assert!(!harness.core.is_released(), "a late response to an earlier request");
    harness.receives(&pcp::response(&deletion, 0, 1000, 0, EXTERNAL));
    assert!(harness.core.is_released() && harness.lost());
    assert_eq!(harness.core.timeout(), None, "nothing is left to do");
}

#[test]
fn a_deletion_without_a_response_is_given_up() {
    let (mut harness, _) = mapped();
    harness.core.set_wanted(&[], harness.now);
    let mut sent = harness.sent().len();
    while !harness.core.is_released() {
        harness.wait();
        sent += harness.sent().len();
    }
    assert_eq!(sent, limits::PORTMAP_QUICK.len());
}

#[test]
fn nothing_is_sent_before_a_mapping_is_requested() {
    let mut core =
        GatewayCore::new(Method::ALL.to_vec(), HOUR, GATEWAY.into(), OWN.into(), [7; 32], Rng::with_seed(1));
    assert!(matches!(core.poll(), Some(GatewayAction::Event(Event::Report(_)))));
    assert!(core.poll().is_none() && core.timeout().is_none());
}

#[test]
fn without_a_method_nothing_is_due() {
    let mut harness = Harness::new(&[]);
    assert!(harness.sent().is_empty() && harness.core.timeout().is_none());
}

/// A gateway with NAT-PMP only says so once for each request of PCP, and some with the opcode of another request.
#[test]
fn a_second_refusal_of_pcp_does_not_count_for_natpmp() {
    for opcodes in [[129, 130], [128, 128]] {
        let mut harness = Harness::new(&Method::ALL);
        harness.core.set_wanted(&[UDP, RequestedMapping { protocol: Protocol::Tcp, ..UDP }], harness.now);
        assert_eq!(harness.sent().len(), 2);
        for opcode in opcodes {
            harness.receives(&[0, opcode, 0, 1, 0, 0, 0, 9]);
        }
        assert_eq!(harness.sent_one(), natpmp::ADDRESS);
        harness.receives(&[0, 128, 0, 0, 0, 0, 0, 9, 198, 51, 100, 7]);
        assert_eq!(harness.sent().len(), 2, "both ports, by NAT-PMP");
    }
}

#[test]
fn an_error_without_a_request_is_ignored() {
    let mut harness = Harness::new(&[Method::NatPmp, Method::Upnp]);
    assert_eq!(harness.sent_one(), natpmp::ADDRESS);
    harness.receives(&[0, 130, 0, 2, 0, 0, 0, 9]);
    assert!(harness.sent().is_empty() && harness.jobs.is_empty());
    harness.receives(&[0, 128, 0, 2, 0, 0, 0, 9]);
    harness.sent();
    assert_eq!(harness.jobs.len(), 1, "NAT-PMP was refused");
}

#[test]
fn a_gateway_that_responds_late_is_waited_for() {
    let mut harness = Harness::new(&Method::ALL);
    let request = harness.sent_one();
    while harness.jobs.is_empty() {
        harness.wait();
        harness.sent();
    }
    harness.grants(&request, 1000);
    assert_eq!(harness.mapped(), Some((EXTERNAL, Method::Pcp)));

    let mut harness = Harness::new(&[Method::NatPmp, Method::Upnp]);
    while harness.jobs.is_empty() {
        harness.wait();
        harness.sent();
    }
    harness.receives(&[0, 128, 0, 0, 0, 0, 0, 9, 198, 51, 100, 7]);
    assert_eq!(harness.sent_one(), natpmp::map(Protocol::Udp, 4001, 4001, HOUR));
    for _ in 0..3 {
        harness.wait();
    }
    harness.receives(&[0, 129, 0, 0, 0, 0, 0, 9, 0x0f, 0xa1, 0x0f, 0xa1, 0, 0, 0x0e, 0x10]);
    assert_eq!(harness.mapped(), Some((EXTERNAL, Method::NatPmp)));
}

#[test]
fn a_mapping_without_a_lifetime_is_renewed_soon() {
    let mut harness = Harness::new(&Method::ALL);
    let request = harness.sent_one();
    harness.receives(&pcp::response(&request, 0, 5, 0, EXTERNAL));
    assert_eq!(harness.mapped(), Some((EXTERNAL, Method::Pcp)));
    assert_eq!(harness.wait(), limits::PORTMAP_UPNP_RENEWAL);

    let mut harness = Harness::new(&[Method::NatPmp]);
    harness.receives(&[0, 128, 0, 0, 0, 0, 0, 9, 198, 51, 100, 7]);
    harness.receives(&[0, 129, 0, 0, 0, 0, 0, 9, 0x0f, 0xa1, 0x0f, 0xa1, 0, 0, 0, 0]);
    assert_eq!(harness.mapped(), Some((EXTERNAL, Method::NatPmp)));
}

/// Requests in one hour to a gateway that responds at once, with this clock and this lifetime of mappings.
fn requests_in_an_hour(method: Method, lifetime: u32, mut clock: impl FnMut(Duration) -> u32) -> usize {
    let mut harness = Harness::new(&[method]);
    harness.core.set_wanted(&[UDP, RequestedMapping { protocol: Protocol::Tcp, ..UDP }], harness.now);
    let (start, mut count) = (harness.now, 0);
    while harness.now < start + Duration::from_secs(HOUR.into()) {
        let mut requests = VecDeque::from(harness.sent());
        while let Some(request) = requests.pop_front() {
            count += 1;
            assert!(count < 10_000, "a storm after {:?}", harness.now - start);
            harness.now += Duration::from_millis(1);
            let epoch = clock(harness.now - start);
            let response = match *request {
                [2, ..] => pcp::response(&request, 0, epoch, lifetime, EXTERNAL),
                [_, 0] => [&[0, 128, 0, 0][..], &epoch.to_be_bytes(), &[198, 51, 100, 7]].concat(),
                [_, opcode, _, _, i0, i1, ..] => {
                    let head = [&[0, 128 + opcode, 0, 0][..], &epoch.to_be_bytes()].concat();
                    [&head[..], &[i0, i1, i0, i1], &lifetime.to_be_bytes()].concat()
                }
                _ => panic!("{request:?}"),
            };
            harness.receives(&response);
            requests.extend(harness.sent());
        }
        harness.wait();
    }
    count
}

#[test]
fn a_gateway_with_a_wrong_clock_receives_few_requests() {
    for method in [Method::Pcp, Method::NatPmp] {
        let right = requests_in_an_hour(method, HOUR, |time| time.as_secs() as u32);
        assert!(right <= 8, "{right}");
        let (mut rng, mut falling) = (Rng::with_seed(3), 1_000_000);
        let random = requests_in_an_hour(method, HOUR, |_| rng.u32(..));
        let milliseconds = requests_in_an_hour(method, HOUR, |time| time.as_millis() as u32);
        let zero = requests_in_an_hour(method, HOUR, |_| 0);
        let backwards = requests_in_an_hour(method, HOUR, |_| {
            falling -= 100;
            falling
        });
        for count in [random, milliseconds, zero, backwards] {
            assert!(count <= 60, "{method}: {:?}", [random, milliseconds, zero, backwards]);
        }
        let short = requests_in_an_hour(method, 1, |_| 0);
        let second = limits::PORTMAP_REQUEST_INTERVAL.as_secs() as usize;
        assert!(short <= HOUR as usize / second + limits::PORTMAP_REQUEST_BURST as usize + 1, "{short}");
    }
}

proptest! {
    /// After any input from the gateway, there is no panic, and there are only a few requests for each input.
    #[test]
    fn any_input_from_the_gateway_is_handled(inputs: Vec<(u8, Vec<u8>, u32)>) {
        let mut harness = Harness::new(&Method::ALL);
        let mut request = harness.sent_one();
        for (kind, bytes, number) in inputs {
            match kind % 8 {
                0 => harness.receives(&bytes),
                1 => harness.receives(&[&[0, 128 + (kind >> 6), 0, 0], &number.to_be_bytes(), &bytes[..]].concat()),
                2 if request.len() == 60 => harness.receives(&pcp::response(&request, kind >> 4, number, number, EXTERNAL)),
                3 => harness.core.handle_unreachable(harness.now),
                4 => harness.core.handle_announcement(&bytes, harness.now),
                5 => harness.core.handle_job(Ok(upnp::Done::Mapped { external: EXTERNAL, lease: number, permanent: false, was_lost: false }), harness.now),
                6 => harness.core.set_wanted(if number % 2 == 0 { &[] } else { &[UDP] }, harness.now),
                _ => if harness.core.timeout().is_some() { harness.wait(); },
            }
            let sent = harness.sent();
            prop_assert!(sent.len() <= 4, "{sent:?}");
            prop_assert!(harness.core.timeout().is_none_or(|due| due > harness.now), "a busy loop");
            request = sent.into_iter().next_back().unwrap_or(request);
        }
    }
}
