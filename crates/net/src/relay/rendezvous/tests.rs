use super::*;
use crate::relay::fuzzing::{caller, record};

struct Point(RendezvousPoint, Instant);

impl Point {
    fn new() -> Self {
        Point(RendezvousPoint::new(7), Instant::now())
    }

    /// Returns the status.
    fn register(&mut self, caller: Caller, namespace: &str, record: &[u8], ttl: u64) -> u64 {
        let response = self.0.on_request(
            caller,
            &message(REGISTER, &register(namespace.as_bytes(), record, ttl)),
            120,
            self.1,
        );
        Fields(Fields(&response).bytes(3)).number(1).expect("a status")
    }

    /// Returns up to two records, and renews the cookie.
    fn discover(&mut self, namespace: &str, cookie: &mut Vec<u8>) -> Result<Vec<Vec<u8>>, u64> {
        let mut request = Vec::new();
        write_bytes(&mut request, 1, namespace.as_bytes());
        write_number(&mut request, 2, 2);
        write_bytes(&mut request, 3, cookie);
        let response = self.0.on_request(caller(98), &message(DISCOVER, &request), 120, self.1);
        let response = Fields(Fields(&response).bytes(6));
        *cookie = response.bytes(2).into();
        match response.number(3).expect("a status") {
            0 => Ok(response.messages(1).map(|one| one.bytes(2).into()).collect()),
            status => Err(status),
        }
    }
}

#[test]
fn a_cookie_leads_through_each_present_registration_once() {
    let (mut point, cookie, records) = (Point::new(), &mut Vec::new(), [0, 1, 2, 3, 4, 5].map(record));
    for (seed, (namespace, ttl)) in
        [("a", 0), ("a", 0), ("a", 0), ("b", 0), ("a", 5), ("a", 0)].into_iter().enumerate()
    {
        assert_eq!(point.register(caller(seed as u8), namespace, &records[seed], ttl), 0);
    }
    point.0.on_request(caller(5), &message(UNREGISTER, &register(b"a", &[], 0)), 120, point.1);
    point.1 += Duration::from_secs(5);
    for page in [0..2, 2..3, 3..3] {
        assert_eq!(point.discover("a", cookie), Ok(records[page].into()));
    }
    assert_eq!(point.discover("b", &mut cookie.clone()), Err(103));
    for random in [6, 8] {
        point.0 = RendezvousPoint::new(random);
        point.register(caller(0), "a", &records[0], 0);
        assert_eq!(point.discover("a", &mut cookie.clone()), Ok(records[..1].into()), "after a restart");
    }
}

#[test]
fn each_wrong_registration_has_its_status() {
    let (mut point, mut forged) = (Point::new(), record(1));
    *forged.last_mut().expect("a signature") ^= 1;
    for (namespace, record, ttl, status) in [
        ("", record(1), 0, 100),
        (&"n".repeat(256), record(1), 0, 100),
        ("a", forged, 0, 101),
        ("a", record(1), u64::MAX, 102),
        ("a", record(2), 0, 200),
    ] {
        assert_eq!(point.register(caller(1), namespace, &record, ttl), status);
    }
    assert_eq!(point.0.registrations(point.1), 0);
}

#[test]
fn peers_and_networks_have_shares_and_rates() {
    let mut point = Point::new();
    let mut fill = |seed, home| {
        let caller = Caller { origin: caller(home).origin, ..caller(seed) };
        (0..40).take_while(|n| point.register(caller, &n.to_string(), &record(seed), 0) == 0).count()
    };
    assert_eq!([fill(1, 1), fill(2, 1), fill(3, 3), fill(2, 1)], [32, 8, 27, 8]);
    assert_eq!(
        (0..100).position(|_| point.discover("", &mut Vec::new()) == Err(400)),
        Some(RENDEZVOUS_PEER.burst as usize)
    );
    assert_eq!(point.0.refused(), [4, 1]);
    let moved = Caller { origin: caller(1).origin, ..caller(3) };
    assert_eq!(point.register(moved, "0", &record(3), 0), 400, "that network has its share");
    assert_eq!(point.0.registrations(point.1), 32 + 8 + 27);
}

#[test]
fn a_peer_with_a_legacy_record_gets_only_such_records() {
    let (mut point, legacy) = (Point::new(), record(98));
    point.register(caller(1), "a", &record(1), 0);
    point.register(caller(98), "a", &legacy, 0);
    assert_eq!(point.discover("a", &mut Vec::new()), Ok(vec![legacy]));
}
