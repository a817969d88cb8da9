//! What `tests/fuzz` puts into the small state files of rooms.

use warren_base::{hash::sha256, protobuf::write_varints, store::StateFile, text_input};
use warren_net::internal::fuzzing::{parsed, round_trip, texts};

pub use crate::outbox::fuzzing as outbox;
use crate::{clock::reserve, endings::Endings, known_names, muted};

/// The files `private-rooms.names`, `muted` and `clock`.
pub fn list(input: &[u8]) -> bool {
    let text = text_input::decode(input);
    let (names, is_whole) = known_names::parse(&text);
    assert!(
        names.iter().all(|(name, kind)| *kind != known_names::NameKind::Public
            || text.contains(&format!("\npublic {name}\n")))
    );
    let (peers, damaged) = muted::parse(&text);
    assert!(peers.len() + damaged.len() <= text_input::entries(&text).count());
    // The writer rounds the bound up, so the text changes.
    let clock = reserve::from_text(&text, "boot").map(|(bound, _)| reserve::to_text(bound, "boot"));
    is_whole || !peers.is_empty() || clock.is_some()
}

pub fn lists() -> Vec<Vec<u8>> {
    texts(&[
        "# warren room names 1\nprivate family\npublic den\n",
        "PEER # too loud\n",
        "# warren clock 1\n1800000000000\n1799978400000 1000 boot\npassed 1799978400000\n",
    ])
}

/// Reads the input as the file `runs`, and as the ending of a run in one room.
pub fn ending(input: &[u8]) -> bool {
    let room = parsed("den");
    let told = |file: &[u8]| {
        let mut endings = Endings::decode(StateFile::default(), file, 0);
        endings.on_joined(&room, &|_| None);
        endings.encode(&room, 0)
    };
    let mut head = b"warren runs 1\n".to_vec();
    write_varints(&mut head, &[sha256(b"den").first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))]);
    told(&[&head, input].concat());
    // An ending is four varints.
    let first = input.split_inclusive(|byte| *byte < 0x80).take(4).collect::<Vec<_>>().concat();
    round_trip(&first, &|ending| Some(told(&[&head, ending].concat())).filter(|bytes| !bytes.is_empty()))
}

pub fn endings() -> Vec<Vec<u8>> {
    vec![vec![9, 3, 2, 100], vec![9, 0, 12, 100, 1, 10, 3, 0, 50]]
}
