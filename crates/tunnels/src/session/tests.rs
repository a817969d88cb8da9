mod places;

use proptest::prelude::*;

use super::*;

type End = Session<()>;

/// Gives both a new stream. What the old one had taken and not delivered is lost.
fn connect(a: &mut End, b: &mut End) {
    let hellos = [a.hello(), b.hello()];
    assert_eq!([a.on_hello(&hellos[1]), b.on_hello(&hellos[0])], [Ok(true); 2]);
}

fn take(from: &mut End, most: usize) -> Vec<u8> {
    let mut bytes = from.log.unwritten().to_vec();
    bytes.truncate(most);
    from.log.on_written(bytes.len());
    bytes
}

fn settle(a: &mut End, b: &mut End) {
    a.admit(std::time::Instant::now());
    while !a.log.unwritten().is_empty() || !b.log.unwritten().is_empty() {
        b.receive(&take(a, usize::MAX)).expect("valid");
        a.receive(&take(b, usize::MAX)).expect("valid");
    }
}

/// Two ends with accepted channels.
fn pair(channels: usize) -> (End, End) {
    let mut a = End::new(true, 1, limits::TUNNEL_CHANNELS);
    let mut b = End::new(false, 2, limits::TUNNEL_CHANNELS);
    connect(&mut a, &mut b);
    (0..channels).for_each(|_| a.open("echo".into(), ()));
    settle(&mut a, &mut b);
    b.channels.iter_mut().for_each(|(channel, _)| channel.accept(&mut b.log));
    settle(&mut a, &mut b);
    (a, b)
}

/// Sends what fits, and returns it.
fn send(end: &mut End, at: usize, most: usize) -> Vec<u8> {
    let channel = &mut end.channels[at].0;
    let mut bytes = vec![0; most.min(channel.sendable_bytes(&end.log))];
    fastrand::fill(&mut bytes);
    channel.send(&bytes, &mut end.log);
    bytes
}

fn read(end: &mut End, at: usize) -> Vec<u8> {
    let channel = &mut end.channels[at].0;
    let bytes: Vec<u8> = channel.unread.iter().copied().collect();
    channel.consume(bytes.len(), &mut end.log);
    bytes
}

fn frame(kind: u8, channel: u32, value: u32) -> Vec<u8> {
    [&[kind][..], &channel.to_be_bytes(), &value.to_be_bytes()].concat()
}

#[test]
fn a_request_goes_with_its_opening_and_is_not_repeated_after_a_restart() {
    let (mut a, mut b) = pair(0);
    a.open("echo".into(), ());
    a.admit(std::time::Instant::now());
    a.channels[0].0.is_eager = true;
    let request = send(&mut a, 0, 100);
    b.receive(&take(&mut a, usize::MAX)).expect("valid");
    assert!(request.len() == 100 && read(&mut b, 0) == request);
    connect(&mut a, &mut End::new(false, 3, limits::TUNNEL_CHANNELS));
    assert_eq!(a.channels[0].0.reset, Some(Reason::Lost));
}

#[test]
fn an_idle_channel_holds_no_credit_and_grants_its_window_again_with_the_next_request() {
    const RESPONSE_BYTES: usize = 300_000;

    let (mut a, mut b) = pair(1);
    for end in [&mut a, &mut b] {
        end.log.set_window_from_free_bytes(limits::TUNNEL_BYTES);
    }
    let mut received = 0;
    while received < RESPONSE_BYTES {
        send(&mut b, 0, usize::MAX);
        settle(&mut a, &mut b);
        received += read(&mut a, 0).len();
        settle(&mut a, &mut b);
    }
    let mut credit_after_pause = || {
        b.channels[0].0.trim(&mut b.log);
        settle(&mut a, &mut b);
        assert_eq!(a.channels[0].0.memory(), limits::TUNNEL_WINDOW);
        send(&mut a, 0, 1);
        settle(&mut a, &mut b);
        b.channels[0].0.credit
    };
    assert!(credit_after_pause() >= RESPONSE_BYTES);
    // Keystrokes alone let the window shrink.
    assert_eq!((0..8).map(|_| credit_after_pause()).last(), Some(limits::TUNNEL_WINDOW));
}

#[test]
fn the_wire_format_stays() {
    let mut a = End::new(true, 7, 128);
    a.open("up".into(), ());
    a.admit(std::time::Instant::now());
    // The first frame announces names of up to 264 bytes, in a field that a node may ignore.
    assert_eq!(take(&mut a, 99), b"\x10\0\0\x01\x08\0\0\0\x80\x01\0\0\0\x01\0\0\0\x02up");
    let (_, b) = pair(1);
    assert_eq!(&b.hello(), b"\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x01\0\0\0\x16");
}

#[test]
fn a_channel_that_is_not_read_holds_up_no_other() {
    let (mut a, mut b) = pair(2);
    for _ in 0..20 {
        send(&mut a, 0, usize::MAX);
        settle(&mut a, &mut b);
    }
    assert_eq!(b.channels[0].0.unread.len(), limits::TUNNEL_WINDOW);
    let sent = send(&mut a, 1, 100);
    settle(&mut a, &mut b);
    assert_eq!((sent.len(), read(&mut b, 1)), (100, sent));
}

#[test]
fn an_idle_channel_gives_its_window_back() {
    let (mut a, mut b) = pair(1);
    b.log.set_window_from_free_bytes(limits::TUNNEL_BYTES);
    for _ in 0..150 {
        send(&mut a, 0, usize::MAX);
        settle(&mut a, &mut b);
        read(&mut b, 0);
        settle(&mut a, &mut b);
    }
    assert!(b.channels[0].0.memory() > limits::TUNNEL_WINDOW_MOST / 2);
    a.channels[0].0.trim(&mut a.log);
    settle(&mut a, &mut b);
    assert_eq!(b.channels[0].0.memory(), limits::TUNNEL_WINDOW);
}

#[test]
fn a_restart_ends_open_channels_and_repeats_those_that_wait() {
    let (mut a, _) = pair(1);
    a.open("later".into(), ());
    let mut b = End::new(false, 3, limits::TUNNEL_CHANNELS);
    connect(&mut a, &mut b);
    settle(&mut a, &mut b);
    assert_eq!([a.channels[0].0.reset, a.channels[1].0.reset], [Some(Reason::Lost), None]);
    assert_eq!(b.channels.iter().map(|(channel, _)| &channel.service).collect::<Vec<_>>(), ["later"]);
}

#[test]
fn an_overtaken_stream_is_not_used() {
    let (mut a, mut b) = pair(1);
    let old = a.hello();
    send(&mut b, 0, 9000);
    settle(&mut a, &mut b);
    assert_eq!(b.on_hello(&old), Ok(false));
}

#[test]
fn violations_end_the_tunnel() {
    let beyond_credit = [frame(DATA, 1, u32::MAX), vec![0; limits::TUNNEL_WINDOW + 1]].concat();
    let never_acknowledged = frame(POLL, 0, 0).repeat(limits::TUNNEL_LOG_BYTES / HEADER_BYTES + 1);
    for bytes in [beyond_credit, never_acknowledged, frame(OPEN, 1, 0), frame(OPEN, 2, u32::MAX)] {
        assert_eq!(pair(1).1.receive(&bytes), Err(Reason::Unsupported));
    }
    assert_eq!(pair(1).0.receive(&frame(OPEN, 2, 0)), Err(Reason::Unsupported), "only the initiator opens");
}

#[test]
fn the_initiator_cannot_accept_nor_open_without_end() {
    let (_, mut b) = pair(0);
    for id in 0..1000 {
        b.receive(&[frame(OPEN, id, 0), frame(ACCEPT, id, 0)].concat()).expect("valid");
    }
    assert_eq!(b.channels.len(), limits::TUNNEL_CHANNELS);
    assert!(b.channels.iter().all(|(channel, _)| !channel.is_accepted));
}

fn pass_copies(from: &mut End, to: &mut End) {
    assert!(to.receive_copies(&mut from.log.copies) && from.log.copies.is_empty());
}

#[test]
fn a_keystroke_overtakes_the_data_of_another_channel() {
    let (mut a, mut b) = pair(2);
    send(&mut a, 0, usize::MAX);
    assert_eq!(a.channels[0].0.sendable_bytes(&a.log), 0, "the log is full");
    let key = send(&mut a, 1, 1);
    assert_eq!(a.log.copies, [&b"\0\0\0\x03\0\0\0\x02\0\0\0\0\0\0\0\x01"[..], &key].concat());
    pass_copies(&mut a, &mut b);
    assert_eq!((read(&mut b, 0), read(&mut b, 1)), (vec![], key));
    settle(&mut a, &mut b);
    assert_eq!(read(&mut b, 1), b"", "it arrives once");
}

#[test]
fn small_writes_of_many_channels_are_not_copied_once_the_bulk_data_has_arrived() {
    const CHANNELS: usize = 32;

    let (mut a, mut b) = pair(CHANNELS);
    send(&mut a, 0, usize::MAX);
    settle(&mut a, &mut b);
    a.log.set_window_from_free_bytes(limits::TUNNEL_BYTES);
    // The first of these channels carries too much to be sparse.
    for at in [1; 100].into_iter().chain((2..CHANNELS).cycle().take(400)) {
        assert_eq!(send(&mut a, at, 128).len(), 128);
    }
    assert_eq!(a.log.copies.len(), 0);
}

#[test]
fn copies_of_another_tunnel_or_of_any_length_are_refused() {
    let copy = |numbers: [u32; 4]| numbers.map(u32::to_be_bytes).concat();
    assert!(pair(1).1.receive_copies(&mut copy([3, 1, 0, 2048])));
    assert!(!pair(1).1.receive_copies(&mut copy([3, 1, 0, 2049])));
    assert!(!pair(1).1.receive_copies(&mut copy([4, 1, 0, 1])));
}

proptest! {
    #[test]
    fn copies_change_nothing_but_the_time_of_arrival(steps in prop::collection::vec((0..9, 0..13_u32, any::<usize>()), 0..300)) {
        let (mut a, mut b) = pair(2);
        a.log.set_window_from_free_bytes(limits::TUNNEL_BYTES);
        let (mut sent, mut received) = (Vec::new(), Vec::new());
        for (step, bits, random) in steps {
            let size = random % (1 << bits);
            match step {
                0 | 1 => sent.extend(send(&mut a, 0, size)),
                2 => drop([send(&mut a, 1, usize::MAX), read(&mut b, 1)]),
                3 => b.receive(&take(&mut a, size * 16)).expect("valid"),
                4 => a.receive(&take(&mut b, size)).expect("valid"),
                5 => received.extend(read(&mut b, 0)),
                6 | 7 => pass_copies(&mut a, &mut b),
                _ => {
                    a.log.copies.clear();
                    connect(&mut a, &mut b);
                }
            }
        }
        settle(&mut a, &mut b);
        pass_copies(&mut a, &mut b);
        received.extend(read(&mut b, 0));
        prop_assert!(sent == received);
    }

    #[test]
    fn data_arrives_once_and_in_order_wherever_streams_break(steps in prop::collection::vec((0..9, 0..17_u32, any::<usize>()), 0..200)) {
        let (mut a, mut b) = pair(1);
        // The count wraps on the way.
        (a.log.acknowledged, b.received) = (a.log.acknowledged.wrapping_sub(9000), b.received.wrapping_sub(9000));
        let (mut sent, mut received) = (Vec::new(), Vec::new());
        for (step, bits, random) in steps {
            let size = random % (1 << bits);
            match step {
                0 | 1 => sent.extend(send(&mut a, 0, size)),
                2 | 3 => b.receive(&take(&mut a, size)).expect("valid"),
                4 => a.receive(&take(&mut b, size)).expect("valid"),
                5 => received.extend(read(&mut b, 0)),
                6 => [&mut a, &mut b][random % 2].log.set_window_from_free_bytes(size * 1000),
                7 => a.channels[0].0.trim(&mut a.log),
                _ => {
                    drop([take(&mut a, size), take(&mut b, size)]);
                    connect(&mut a, &mut b);
                }
            }
        }
        settle(&mut a, &mut b);
        received.extend(read(&mut b, 0));
        settle(&mut a, &mut b);
        prop_assert!(sent == received);
        prop_assert!(a.channels[0].0.sendable_bytes(&a.log) > 0, "the sender can go on");
    }

    #[test]
    fn no_frame_panics(frames in prop::collection::vec((0..10_u8, 0..3_u32, prop_oneof![0..20_u32, any::<u32>()]), 0..50)) {
        let (_, mut b) = pair(1);
        for (kind, channel, value) in frames {
            if b.receive(&frame(kind, channel, value)).is_err() {
                break;
            }
            drop([send(&mut b, 0, 99), read(&mut b, 0), take(&mut b, 50)]);
        }
    }
}
