mod interop;

use std::task::Waker;

use futures::{AsyncReadExt, AsyncWriteExt, FutureExt};
use libp2p::identity::Keypair;
use smol::block_on;

use super::{fuzzing::Line, *};
use crate::limits;

const STEPS: [Step; 3] = [Step::Greeting, Step::Responder, Step::Initiator];

fn identity() -> Arc<Identity> {
    Identity::new(&Keypair::generate_ed25519(), &[]).expect("an identity")
}

/// A handshake in which `change` sees each message on its way. Returns the first error, and its step.
fn shake(
    identities: &[Arc<Identity>; 2],
    ephemeral: u8,
    mut change: impl FnMut(usize, &mut Vec<u8>),
) -> Option<(usize, String)> {
    let mut ends =
        [0, 1].map(|end| Handshake::new(Arc::clone(&identities[end]), [ephemeral + end as u8; 32]));
    STEPS.into_iter().enumerate().find_map(|(number, step)| {
        let mut message = Vec::new();
        let passed = ends[number % 2].write(step, &mut message).and_then(|()| {
            change(number, &mut message);
            ends[1 - number % 2].read(step, &mut message)
        });
        passed.err().map(|error| (number, error.to_string()))
    })
}

fn recording(identities: &[Arc<Identity>; 2]) -> Vec<Vec<u8>> {
    let mut messages = Vec::new();
    assert_eq!(shake(identities, 1, |_, message| messages.push(message.clone())), None);
    messages
}

#[test]
fn a_handshake_with_a_changed_shortened_or_extended_message_fails() {
    let identities = [identity(), identity()];
    for (step, message) in recording(&identities).iter().enumerate() {
        let fails = |change: &dyn Fn(&mut Vec<u8>)| {
            let at_step = |number, message: &mut Vec<u8>| (number == step).then(|| change(message));
            shake(&identities, 1, |number, message| _ = at_step(number, message)).is_some()
        };
        for at in (0..message.len()).step_by(5).chain([31, message.len() - 1]) {
            assert!(fails(&|message| message[at] ^= 0x80), "byte {at} of message {step}");
            assert!(fails(&|message| message.truncate(at)), "{at} bytes of message {step}");
        }
        assert!(fails(&|message| message.push(0)), "message {step}");
    }
}

#[test]
fn a_message_of_another_handshake_fails() {
    let identities = [identity(), identity()];
    for (step, old) in recording(&identities).iter().enumerate() {
        let replay = |number, message: &mut Vec<u8>| _ = (number == step).then(|| message.clone_from(old));
        assert_eq!(shake(&identities, 9, replay).map(|(failed, _)| failed), Some(step.max(1)));
    }
}

#[test]
fn an_ephemeral_key_of_small_order_is_refused() {
    let (mut one, mut minus_one) = ([0; 32], [0xff; 32]);
    (one[0], minus_one[0], minus_one[31]) = (1, 0xec, 0x7f);
    for point in [[0; 32], one, minus_one] {
        for step in [0, 1] {
            let failed = shake(&[identity(), identity()], 1, |number, message| {
                if number == step {
                    message[..32].copy_from_slice(&point);
                }
            });
            assert_eq!(failed, Some((1, "the peer does not follow the protocol of Noise".into())));
        }
    }
}

#[test]
fn the_proof_of_another_peer_or_none_is_refused() {
    let stolen = identity().payload.clone();
    let unsigned = stolen[..2 + usize::from(stolen[1])].to_vec();
    for (payload, why) in
        [(stolen, "signature"), (unsigned, "signature"), (vec![], "key"), (vec![10, 9], "protocol")]
    {
        for end in [0, 1] {
            let mut identities = [identity(), identity()];
            Arc::get_mut(&mut identities[end]).expect("one owner").payload.clone_from(&payload);
            let (step, error) = shake(&identities, 1, |_, _| {}).expect("an error");
            // So an initiator does not tell its name to a responder without a proof.
            assert!(step == 2 - end && error.contains(why), "{step}: {error}");
        }
    }
}

fn send(stream: &mut Stream, bytes: &[u8]) {
    block_on(stream.write_all(bytes)).expect("written");
    block_on(stream.flush()).expect("flushed");
}

/// What is read of two messages after `change` got both, and how the stream ends.
fn read_after(change: impl FnOnce([Vec<u8>; 2]) -> Vec<u8>) -> (String, Option<io::ErrorKind>) {
    let line = Line::default();
    let mut stream = line.stream();
    let messages = ["one ", "two "].map(|text| {
        send(&mut stream, text.as_bytes());
        line.state().bytes.drain(..).collect()
    });
    line.state().bytes = change(messages).into();
    line.state().is_closed = true;
    let mut read = Vec::new();
    let error = block_on(stream.read_to_end(&mut read)).err().map(|error| error.kind());
    assert_eq!(block_on(stream.read(&mut [0])).is_err(), error.is_some(), "an error lasts");
    (String::from_utf8(read).expect("text"), error)
}

#[test]
fn a_stream_ends_at_a_changed_repeated_missing_or_shortened_message() {
    let (invalid, early) = (Some(io::ErrorKind::InvalidData), Some(io::ErrorKind::UnexpectedEof));
    assert_eq!(read_after(|both| both.concat()), ("one two ".into(), None));
    assert_eq!(read_after(|[one, two]| [one.clone(), one, two].concat()), ("one ".into(), invalid));
    assert_eq!(read_after(|[one, two]| [two, one].concat()), (String::new(), invalid));
    assert_eq!(read_after(|[one, two]| [one, vec![0, 0], two].concat()), ("one ".into(), invalid));
    for at in 1..22 {
        assert_eq!(read_after(|[one, two]| [&one, &two[..at]].concat()), ("one ".into(), early));
        let changed = read_after(|mut both| {
            both[0][at] ^= 1;
            both.concat()
        });
        assert_eq!(changed, (String::new(), invalid));
    }
}

#[test]
fn the_last_nonce_is_not_used() {
    let line = Line::default();
    let mut stream = line.stream();
    (stream.sending.nonce, stream.receiving.nonce) = (u64::MAX - 1, u64::MAX - 1);
    send(&mut stream, b"a");
    assert_eq!(block_on(stream.read(&mut [0; 9])).ok(), Some(1));
    block_on(stream.write_all(b"b")).expect("written");
    assert!(block_on(stream.flush()).is_err() && block_on(stream.close()).is_err());
    assert!(line.state().bytes.is_empty() && block_on(stream.read(&mut [0])).is_err());
}

#[test]
fn an_empty_message_is_not_the_end_and_lets_other_tasks_run() {
    let mut stream = Line::default().stream();
    stream.sending.encrypt(&[], stream.wire.draft(), wire::LENGTH_BYTES).expect("encrypted");
    stream.wire.finish_draft().expect("short");
    send(&mut stream, b"a");
    assert!(stream.read(&mut [0]).now_or_never().is_none());
    assert_eq!(block_on(stream.read(&mut [0])).ok(), Some(1));
}

#[test]
fn a_small_message_takes_one_call_each_way_and_leaves_small_buffers() {
    let line = Line::default();
    let mut stream = line.stream();
    let mut pass = |length| {
        let writes = line.state().writes;
        let reads = line.state().reads;
        send(&mut stream, &vec![7; length]);
        block_on(stream.read_exact(&mut vec![0; length])).expect("read");
        assert!(
            Pin::new(&mut stream).poll_read(&mut Context::from_waker(Waker::noop()), &mut [0]).is_pending()
        );
        let state = line.state();
        ([state.writes - writes, state.reads - reads], stream.wire.memory())
    };
    let (_, large) = pass(16_000);
    assert_eq!(pass(16_000), ([1, 1], large), "the buffers are used again");
    pass(100);
    assert_eq!(pass(100), ([1, 1], [limits::NOISE_IDLE_BYTES; 2]));
}

#[test]
fn a_length_alone_takes_no_memory() {
    let line = Line::default();
    let mut stream = line.stream();
    line.state().bytes.extend([0xff; 10]);
    assert!(stream.read(&mut [0]).now_or_never().is_none());
    assert_eq!(stream.wire.memory(), [limits::NOISE_IDLE_BYTES, 0]);
}

#[test]
fn no_script_makes_a_stream_panic_or_read_what_was_not_written() {
    let mut random = fastrand::Rng::with_seed(1);
    for length in 0..150 {
        fuzzing::noise(&std::iter::repeat_with(|| random.u8(..)).take(length).collect::<Vec<_>>());
    }
}
