use std::time::Instant;

use super::*;
use crate::{limits::TUNNEL_PLACES, session::places::EXTRA_WINDOW};

/// Two ends, of which the responder has `places`. The initiator wants so many channels to one port.
fn crowd(places: usize, channels: usize) -> (End, End) {
    let mut a = End::new(true, 1, TUNNEL_PLACES);
    let mut b = End::new(false, 2, places);
    connect(&mut a, &mut b);
    (0..channels).for_each(|_| a.open("127.0.0.1:80".into(), ()));
    for _ in 0..2 {
        settle(&mut a, &mut b);
        for (channel, _) in b.channels.iter_mut().filter(|(channel, _)| !channel.is_accepted) {
            channel.accept(&mut b.log);
        }
        settle(&mut a, &mut b);
    }
    (a, b)
}

#[test]
fn a_busy_port_leaves_places_to_others() {
    for (places, open) in [(limits::TUNNEL_CHANNELS, 121), (TUNNEL_PLACES, 1205)] {
        let (mut a, mut b) = crowd(places, 1300);
        assert_eq!(b.channels.len(), open);
        assert!(a.channels.iter().all(|(channel, _)| channel.reset.is_none()));
        a.open("127.0.0.1:22".into(), ());
        settle(&mut a, &mut b);
        assert_eq!(b.channels[open].0.service, "127.0.0.1:22");
        assert_eq!(b.channels[open].0.memory(), limits::TUNNEL_WINDOW);
        a.channels.drain(..10);
        b.channels.drain(..10);
        settle(&mut a, &mut b);
        assert_eq!(b.channels.len(), open, "those that waited have the places");
    }
}

#[test]
fn many_devices_leave_places_to_the_peers_own_ports() {
    let (mut a, mut b) = crowd(TUNNEL_PLACES, 0);
    for number in 0..1300 {
        a.open(format!("/lan/device{}:80", number % 100), ());
    }
    settle(&mut a, &mut b);
    assert_eq!(b.channels.len(), 1261);
    a.open("127.0.0.1:22".into(), ());
    settle(&mut a, &mut b);
    assert_eq!(b.channels[1261].0.service, "127.0.0.1:22");
}

#[test]
fn extra_channels_have_small_windows() {
    let (mut a, mut b) = crowd(TUNNEL_PLACES, 1000);
    assert!(b.channels.iter().map(|(channel, _)| channel.memory()).sum::<usize>() < limits::TUNNEL_BYTES / 3);
    for (free, grows) in [(limits::TUNNEL_BYTES / 2, false), (limits::TUNNEL_BYTES, true)] {
        b.log.set_window_from_free_bytes(free);
        let sent = send(&mut a, 999, usize::MAX);
        settle(&mut a, &mut b);
        assert_eq!((sent.len(), read(&mut b, 999)), (EXTRA_WINDOW, sent));
        assert_eq!(b.channels[999].0.memory() > EXTRA_WINDOW, grows);
        settle(&mut a, &mut b);
    }
}

#[test]
fn a_port_that_is_busy_is_asked_again() {
    let (mut a, mut b) = pair(0);
    ["127.0.0.1:80", "echo"].into_iter().for_each(|service| a.open(service.into(), ()));
    settle(&mut a, &mut b);
    b.channels.drain(..).for_each(|(mut channel, _)| channel.abort(Reason::Busy, &mut b.log));
    settle(&mut a, &mut b);
    assert_eq!([a.channels[0].0.reset, a.channels[1].0.reset], [None, Some(Reason::Busy)]);
    let retry = a.admit(Instant::now()).1.expect("a time");
    assert!(a.log.unwritten().is_empty());
    a.admit(retry);
    settle(&mut a, &mut b);
    assert_eq!(b.channels.len(), 1);
}

#[test]
fn data_that_is_dropped_is_not_all_data() {
    let (mut a, mut b) = pair(1);
    send(&mut a, 0, 10);
    a.channels[0].0.finish(&mut a.log);
    settle(&mut a, &mut b);
    b.channels[0].0.abort(Reason::Denied, &mut b.log);
    assert!(!b.channels[0].0.has_received_all);
}
