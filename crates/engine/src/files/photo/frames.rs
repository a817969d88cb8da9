//! Cleans the frames of a video, in whichever container they are. Each frame keeps its length.
//!
//! Most codecs let a camera put notes of its own beside the pixels, and camcorders and cars write their position
//! there. Such notes are overwritten with padding.

use std::ops::Range;

use super::{clean_embedded, cursor::Cursor};

/// How the frames of a track are encoded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Codec {
    /// A frame has no place for notes, as in sound, VP8, VP9, H.263 and ProRes.
    Plain,
    /// Each frame is a JPEG or PNG file.
    Stills,
    /// MPEG-1, MPEG-2, or part 2 of MPEG-4. Their code in MP4 files also stands for JPEG and PNG.
    Mpeg,
    /// H.264, with the size of the length that precedes each unit.
    Avc(usize),
    /// H.265, likewise.
    Hevc(usize),
    Av1,
}

/// The beginnings of the registered notes (ITU T.35) that describe brightness: HDR10+, Dolby Vision and HDR Vivid.
const BRIGHTNESS_NOTES: [&[u8]; 3] = [b"\xb5\0\x3c", b"\xb5\0\x3b", b"\x26\0\x04"];

/// The beginnings of the notes in which encoders state their version. Decoders work around known bugs by them.
const VERSION_NOTES: [&[u8]; 5] =
    [b"\xdc\x45\xe9\xbd\xe6\xd9\x48\xb7", b"\x2c\xa2\xde\x09\xb5\x17\x47\xdb", b"Lavc", b"XviD", b"DivX"];

impl Codec {
    /// Reads the configuration of H.264 (ISO/IEC 14496-15, section 5.3.3).
    pub(super) fn avc(configuration: &[u8]) -> Option<Self> {
        Some(Codec::Avc(usize::from(configuration.get(4)? & 3) + 1))
    }

    /// Reads the configuration of H.265 (section 8.3.3), and cleans the units in it.
    pub(super) fn hevc(configuration: &mut [u8]) -> Option<Self> {
        let mut rest = Cursor::new(21..configuration.len());
        let codec = Codec::Hevc((rest.big(configuration, 1)? & 3) + 1);
        for _ in 0..rest.big(configuration, 1)? {
            rest.skip(1)?;
            for _ in 0..rest.big(configuration, 2)? {
                let length = rest.big(configuration, 2)?;
                codec.clean_unit(&mut configuration[rest.skip(length)?])?;
            }
        }
        Some(codec)
    }

    pub(super) fn clean(self, frame: &mut [u8]) -> Option<()> {
        match self {
            _ if frame.is_empty() => Some(()),
            Codec::Plain => Some(()),
            Codec::Mpeg if frame.starts_with(START_CODE) => {
                clean_user_data(frame);
                Some(())
            }
            Codec::Mpeg | Codec::Stills => clean_embedded(frame),
            Codec::Avc(length_bytes) | Codec::Hevc(length_bytes) => {
                let mut rest = Cursor::new(0..frame.len());
                while !rest.is_empty() {
                    let length = rest.big(frame, length_bytes)?;
                    self.clean_unit(&mut frame[rest.skip(length)?])?;
                }
                Some(())
            }
            Codec::Av1 => clean_av1(frame),
        }
    }

    /// Cleans a unit of H.264 or H.265. Table 7-1 of each standard lists their types.
    fn clean_unit(self, unit: &mut [u8]) -> Option<()> {
        let Some(&header) = unit.first() else { return Some(()) };
        let is_avc = matches!(self, Codec::Avc(_));
        match (is_avc, if is_avc { header & 31 } else { (header >> 1) & 63 }) {
            (true, 6) => clean_messages(&mut unit[1..]),
            (false, 39 | 40) => clean_messages(unit.get_mut(2..)?),
            // Pixels and parameters. Dolby Vision uses the last two types of H.265.
            (true, 1..=15 | 19..=21) | (false, 0..=38 | 62 | 63) => Some(()),
            _ => None,
        }
    }
}

/// What precedes each part of an MPEG frame.
const START_CODE: &[u8] = b"\0\0\x01";

/// Overwrites the user data of an MPEG frame.
fn clean_user_data(frame: &mut [u8]) {
    const USER_DATA: &[u8] = b"\0\0\x01\xb2";
    let find = |bytes: &[u8], part: &[u8]| bytes.windows(part.len()).position(|window| window == part);
    let mut rest = frame;
    while let Some(at) = find(rest, USER_DATA) {
        let following = &mut rest[at + USER_DATA.len()..];
        let length = find(following, START_CODE).unwrap_or(following.len());
        let note;
        (note, rest) = following.split_at_mut(length);
        if !begins_with_any(note, &VERSION_NOTES) {
            note.fill(b' ');
        }
    }
}

/// Overwrites those supplemental messages (SEI) of H.264 or H.265 whose content the standards leave open.
fn clean_messages(unit: &mut [u8]) -> Option<()> {
    const STOP_BYTE: u8 = 0x80;
    // Some recorders store several units as one, and the pixels among them must not be overwritten.
    if unit.windows(START_CODE.len()).any(|window| window == START_CODE) {
        return None;
    }
    let end = unit.iter().rposition(|byte| *byte != 0).unwrap_or(0);
    let mut start = 0;
    while start < end {
        let mut message = Escaped { bytes: &unit[..end], at: start };
        let is_needed = message.is_needed();
        let next = if is_needed.is_some() { message.at } else { end };
        if is_needed != Some(true) {
            pad_messages(unit, start..next);
            unit[end] = STOP_BYTE;
        }
        start = next;
    }
    Some(())
}

/// Fills a part of a unit with messages of padding. A part too short for one has no room for a note either.
fn pad_messages(unit: &mut [u8], mut part: Range<usize>) {
    const PADDING_TYPE: u8 = 3;
    const SHORTEST: usize = 3;
    const LONGEST: usize = 256;
    if unit[..part.start].ends_with(&[0, 0]) && part.len() > SHORTEST {
        unit[part.start] = ESCAPE;
        part.start += 1;
    }
    while part.len() >= SHORTEST {
        let length = if part.len() > LONGEST { LONGEST / 2 } else { part.len() };
        let message = &mut unit[part.start..part.start + length];
        message.fill(0xff);
        message[..2].copy_from_slice(&[PADDING_TYPE, (length - 2) as u8]);
        part.start += length;
    }
}

/// The byte that H.264 and H.265 insert behind two zeros, so that no unit contains a start code.
const ESCAPE: u8 = 3;

/// Reads the bytes of a unit without their escapes.
struct Escaped<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl Escaped<'_> {
    /// Reads a supplemental message, and returns whether it stays.
    fn is_needed(&mut self) -> Option<bool> {
        let kind = self.sum()?;
        let mut head = [0; 8];
        for index in 0..self.sum()? {
            let byte = self.byte()?;
            if let Some(place) = head.get_mut(index) {
                *place = byte;
            }
        }
        Some(match kind {
            4 => begins_with_any(&head, &BRIGHTNESS_NOTES),
            5 => begins_with_any(&head, &VERSION_NOTES),
            // Timing, colours and layers. Later types can hold texts, EXIF and XMP.
            0..=2 | 6..=181 => true,
            _ => false,
        })
    }

    /// Reads a number that is the sum of its bytes, of which all but the last are 255.
    fn sum(&mut self) -> Option<usize> {
        let mut sum = 0_usize;
        loop {
            let byte = self.byte()?;
            sum = sum.checked_add(byte.into())?;
            if byte < 0xff {
                return Some(sum);
            }
        }
    }

    fn byte(&mut self) -> Option<u8> {
        let byte = *self.bytes.get(self.at)?;
        self.at += 1;
        if self.bytes[..self.at].ends_with(&[0, 0]) && self.bytes.get(self.at) == Some(&ESCAPE) {
            self.at += 1;
        }
        Some(byte)
    }
}

/// Turns the notes among the units of an AV1 frame into padding (AV1, section 5.3).
fn clean_av1(frame: &mut [u8]) -> Option<()> {
    const TYPE_BITS: u8 = 0x78;
    const HAS_EXTENSION: u8 = 4;
    const HAS_SIZE: u8 = 2;
    let mut rest = Cursor::new(0..frame.len());
    while !rest.is_empty() {
        let start = rest.skip(1)?.start;
        let header = frame[start];
        rest.skip(usize::from(header & HAS_EXTENSION != 0))?;
        let length = if header & HAS_SIZE == 0 { rest.rest().len() } else { leb128(frame, &mut rest)? };
        let content = &mut frame[rest.skip(length)?];
        match ((header & TYPE_BITS) >> 3, &*content) {
            // Pixels and parameters, and the metadata for colours, layers and timing.
            (1..=4 | 6..=8, _) | (5, [1..=3 | 5, ..]) => {}
            (5, [4, note @ ..]) if begins_with_any(note, &BRIGHTNESS_NOTES) => {}
            _ => {
                content.fill(0x80);
                // Padding has the highest type.
                frame[start] |= TYPE_BITS;
            }
        }
    }
    Some(())
}

/// Reads a little-endian number with seven bits in each byte.
fn leb128(bytes: &[u8], rest: &mut Cursor) -> Option<usize> {
    let mut number = 0_u64;
    for index in 0..8 {
        let byte = rest.big(bytes, 1)? as u64;
        number |= (byte & 0x7f) << (7 * index);
        if byte < 0x80 {
            return number.try_into().ok();
        }
    }
    None
}

fn begins_with_any(bytes: &[u8], beginnings: &[&[u8]]) -> bool {
    beginnings.iter().any(|beginning| bytes.starts_with(beginning))
}
