//! The file `outbox`. Pure.
//!
//! ```text
//! file   = "warren outbox 1\n", (length as a varint, record)*
//! record = a protobuf message, sealed to the node's identity unless the build has no private rooms:
//!          1 varints: ID, time typed in ms, 1 if the room is private, 1 if it is an action
//!          2 room   3 meeting point   4 text   5 envelope   6 message ID
//!          7 the line that it answers   8 the line that it corrects   9 the envelope of that line, while 5 is empty
//! ```

use std::str::FromStr;

use libp2p::identity::Keypair;

use super::{Destination, Line, Tray};
use crate::{
    base::{
        features,
        model::{Content, Room, links::LineRef},
        protobuf::{Fields, take, varint, varints, write_bytes, write_varint, write_varints},
    },
    engine::rooms::private::sealed,
};

const FIRST_LINE: &[u8] = b"warren outbox 1\n";

pub(super) fn encode(trays: &mut [Tray], key: &Keypair) -> Vec<u8> {
    let mut bytes = FIRST_LINE.to_vec();
    for Tray { to, lines, .. } in trays {
        for line in lines {
            if line.record.is_empty() {
                // Sealing fails only for a key that cannot be exported, and this one has a file.
                line.record = encode_line(to, line, key).unwrap_or_default();
            }
            write_varint(&mut bytes, line.record.len() as u64);
            bytes.extend_from_slice(&line.record);
        }
    }
    bytes
}

/// Passes on each line that can be read, and returns whether that is all.
pub(super) fn decode(bytes: &[u8], key: &Keypair, found: &mut dyn FnMut(Destination, Line)) -> bool {
    let (mut rest, mut is_whole) =
        (bytes.get(FIRST_LINE.len()..).unwrap_or_default(), bytes.starts_with(FIRST_LINE));
    while !rest.is_empty() {
        let Some(record) = varint(&mut rest).and_then(|length| take(&mut rest, length.try_into().ok()?))
        else {
            return false;
        };
        is_whole &= decode_line(record, key).map(|(to, line)| found(to, line)).is_some();
    }
    is_whole
}

fn encode_line(to: &Destination, line: &Line, key: &Keypair) -> Option<Vec<u8>> {
    let (text, is_action) = line.content.text();
    let [reply, corrects] =
        [line.reply, line.corrects].map(|other| other.map(|other| other.encode()).unwrap_or_default());
    let message = line.message.as_ref().map_or(&[][..], |id| id);
    let corrected = if line.envelope.is_empty() { &line.corrected[..] } else { &[] };
    let (mut numbers, mut record) = (Vec::new(), Vec::new());
    write_varints(&mut numbers, &[line.id, line.time_ms, to.is_private.into(), is_action.into()]);
    let (room, point) = (to.room.as_str(), to.meeting_point.as_ref().map_or("", Room::as_str));
    let fields: [&[u8]; _] = [
        &numbers,
        room.as_bytes(),
        point.as_bytes(),
        text.as_bytes(),
        &line.envelope,
        message,
        &reply,
        &corrects,
        corrected,
    ];
    (1..).zip(fields).for_each(|(tag, field)| write_bytes(&mut record, tag, field));
    if features::PRIVATE.is_built {
        sealed::seal(key, &sealed::public_key(key)?, &record)
    } else {
        Some(record)
    }
}

fn decode_line(record: &[u8], key: &Keypair) -> Option<(Destination, Line)> {
    let opened = if features::PRIVATE.is_built { sealed::open(key, record)? } else { record.into() };
    let field = |tag| Fields(&opened).bytes(tag);
    let [id, time_ms, is_private, kind] = varints(&mut field(1))?;
    let content = match kind {
        0 => Content::Text(parse(field(4))?),
        1 => Content::Action(parse(field(4))?),
        _ => return None,
    };
    let to =
        Destination { room: parse(field(2))?, is_private: is_private != 0, meeting_point: parse(field(3)) };
    Some((
        to,
        Line {
            id,
            envelope: field(5).into(),
            message: field(6).try_into().ok(),
            reply: LineRef::decode(field(7)),
            corrects: LineRef::decode(field(8)),
            corrected: field(9).into(),
            record: record.into(),
            ..Line::new(None, time_ms, content)
        },
    ))
}

fn parse<T: FromStr>(bytes: &[u8]) -> Option<T> {
    str::from_utf8(bytes).ok()?.parse().ok()
}
