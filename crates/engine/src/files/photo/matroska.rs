//! Cleans Matroska and WebM videos (RFC 9559).
//!
//! Such a file consists of nested elements, each with an ID and a size. Its index refers to them by their offset, so
//! an element that is not needed becomes a void one of the same size. An ID means the same at any depth, so the
//! elements are read in the order of the file. That also suits live recordings, which leave some sizes open.

use std::ops::Range;

use super::{
    clean_embedded,
    cursor::{Cursor, append_byte},
    format::Format,
    frames::Codec,
    is_tag_kept,
};

/// Maximum number of tracks. It bounds the work, and a film in many languages has fewer.
const MAX_TRACKS: usize = 64;

// The IDs of elements.
const HEADER: u32 = 0x1a45_dfa3;
const SEGMENT: u32 = 0x1853_8067;
const VOID: u32 = 0xec;
const CHECKSUM: u32 = 0xbf;
const TRACKS: u32 = 0x1654_ae6b;
const TRACK: u32 = 0xae;
const TRACK_NUMBER: u32 = 0xd7;
const TRACK_TYPE: u32 = 0x83;
const TRACK_NAME: u32 = 0x536e;
const CODEC_ID: u32 = 0x86;
const CODEC_CONFIGURATION: u32 = 0x63a2;
const COMPRESSION: u32 = 0x6d80;
const CLUSTER: u32 = 0x1f43_b675;
const SIMPLE_BLOCK: u32 = 0xa3;
const BLOCK: u32 = 0xa1;
const ADDITION_TYPE: u32 = 0xee;
const TAG: u32 = 0x67c8;
const TAG_NAME: u32 = 0x45a3;
const EDITION: u32 = 0x45b9;
const ATTACHED_FILE: u32 = 0x61a7;
const FILE_DATA: u32 = 0x465c;

/// The needed elements that consist of others: those for the information, the tracks, the frames and their
/// additions, the tags, the chapters and the attachments.
const CONTAINERS: [u32; 11] =
    [0x1549_a966, TRACKS, TRACK, CLUSTER, 0xa0, 0x75a1, 0xa6, 0x1254_c367, 0x7373, 0x1043_a770, 0x1941_a469];

/// The needed elements that stay as they are.
#[rustfmt::skip]
const NEEDED: &[u32] = &[
    // The two indexes, and the segment's ID, time scale, duration, title and writers.
    0x114d_9b74, 0x1c53_bb6b, 0x73a4, 0x2a_d7b1, 0x4489, 0x7ba9, 0x4d80, 0x5741,
    // A track's ID, flags, timing and language, and the format of its pictures or sound.
    TRACK_NUMBER, TRACK_TYPE, CODEC_ID, CODEC_CONFIGURATION, COMPRESSION, 0x73c5, 0xb9, 0x88, 0x55aa, 0x9c, 0x23_e383,
    0x23_314f, 0x55ee, 0x41e4, 0x22_b59c, 0x22_b59d, 0xaa, 0x56aa, 0x56bb, 0xe0, 0xe1,
    // The time, place, duration, references and padding of frames, and the data of an addition.
    0xe7, 0xa7, 0xab, 0x9b, 0xfb, 0x75a2, 0xa5,
    // A tag's target, name, language and text.
    0x63c0, TAG_NAME, 0x447a, 0x447b, 0x4484, 0x4487,
];

/// The position of an element in the file.
struct Element {
    id: u32,
    start: usize,
    /// If the size is open, this reaches to the end of the file.
    content: Range<usize>,
    is_open: bool,
}

struct Track {
    number: usize,
    /// `None` for sound.
    pictures: Option<Codec>,
}

/// Cleans a file, and returns its length without what follows the segment.
pub(super) fn clean(bytes: &mut [u8]) -> Option<usize> {
    let mut file = Cursor::new(0..bytes.len());
    next_element(bytes, &mut file)?;
    let segment = next_element(bytes, &mut file).filter(|element| element.id == SEGMENT)?.content;
    let list = child(bytes, segment.clone(), TRACKS)?;
    let tracks = read_tracks(bytes, list.clone())?;
    let is_song = tracks.iter().all(|track| track.pictures.is_none());
    // The checksum of the elements that are being read, until a change makes it wrong.
    let mut checksum = None;
    let mut rest = Cursor::new(segment.clone());
    while !rest.is_empty() {
        let element = next_element(bytes, &mut rest)?;
        let content = element.content.clone();
        let is_container = match element.id {
            TAG => is_tag_kept(&bytes[child(bytes, content.clone(), TAG_NAME)?], is_song),
            TRACKS if content != list => return None,
            id => CONTAINERS.contains(&id),
        };
        if is_container {
            rest = Cursor::new(content.start..segment.end);
        } else if element.is_open || element.id == HEADER {
            return None;
        } else if element.id == CHECKSUM && content.len() == 4 {
            checksum = Some(element);
        } else if clean_element(bytes, &element, &tracks, is_song)?
            && let Some(checksum) = checksum.take()
        {
            erase(bytes, &checksum);
        }
    }
    Some(segment.end)
}

/// Cleans or erases an element that is no container. Returns whether it may have changed.
fn clean_element(bytes: &mut [u8], element: &Element, tracks: &[Track], is_song: bool) -> Option<bool> {
    let content = element.content.clone();
    match element.id {
        SIMPLE_BLOCK | BLOCK => return clean_block(&mut bytes[content], tracks),
        // Frames may have additions for transparency and for brightness.
        ADDITION_TYPE => return matches!(bytes[content], [1 | 4]).then_some(false),
        // `read_tracks` has cleaned it.
        CODEC_CONFIGURATION => return Some(!is_song),
        TRACK_NAME | EDITION if is_song => return Some(false),
        ATTACHED_FILE if is_song => {
            let data = child(bytes, content, FILE_DATA)?;
            if Format::of(&bytes[data.clone()]) != Format::Ordinary {
                clean_embedded(&mut bytes[data])?;
            }
        }
        VOID if bytes[content.clone()].iter().all(|byte| *byte == 0) => return Some(false),
        id if NEEDED.contains(&id) => return Some(false),
        _ => erase(bytes, element),
    }
    Some(true)
}

/// Cleans the frame in a block. Returns whether it may have changed.
fn clean_block(block: &mut [u8], tracks: &[Track]) -> Option<bool> {
    /// The flags that mark a block with several frames, as only sound has them.
    const LACING: usize = 0x06;
    let mut fields = Cursor::new(0..block.len());
    let number = read_size(block, &mut fields)??;
    fields.skip(2)?;
    let flags = fields.big(block, 1)?;
    match tracks.iter().find(|track| track.number == number)?.pictures {
        None | Some(Codec::Plain) => Some(false),
        Some(codec) if flags & LACING == 0 => codec.clean(&mut block[fields.rest()]).map(|()| true),
        Some(_) => None,
    }
}

/// Fails if a track has neither sound nor pictures of a known codec. Subtitles may have the positions of a drone.
fn read_tracks(bytes: &mut [u8], list: Range<usize>) -> Option<Vec<Track>> {
    const VIDEO: usize = 1;
    const AUDIO: usize = 2;
    let mut tracks = Vec::new();
    let mut rest = Cursor::new(list);
    while !rest.is_empty() {
        let entry = next_element(bytes, &mut rest)?;
        if entry.id != TRACK {
            continue;
        }
        let field = |id| bytes[child(bytes, entry.content.clone(), id)?].iter().try_fold(0, append_byte);
        let number = field(TRACK_NUMBER)?;
        let pictures = match field(TRACK_TYPE)? {
            VIDEO => Some(codec_of(bytes, entry.content)?),
            AUDIO => None,
            _ => return None,
        };
        tracks.push(Track { number, pictures });
        if tracks.len() > MAX_TRACKS {
            return None;
        }
    }
    Some(tracks)
}

fn codec_of(bytes: &mut [u8], track: Range<usize>) -> Option<Codec> {
    if child(bytes, track.clone(), COMPRESSION).is_some() {
        return None;
    }
    let configuration = child(bytes, track.clone(), CODEC_CONFIGURATION);
    let name = bytes[child(bytes, track, CODEC_ID)?].split(|byte| *byte == 0).next()?;
    match name {
        b"V_MPEG4/ISO/AVC" => Codec::avc(&bytes[configuration?]),
        b"V_MPEGH/ISO/HEVC" => Codec::hevc(&mut bytes[configuration?]),
        b"V_AV1" => Some(Codec::Av1),
        b"V_MPEG1" | b"V_MPEG2" | b"V_MPEG4/ISO/ASP" => Some(Codec::Mpeg),
        b"V_MJPEG" => Some(Codec::Stills),
        b"V_VP8" | b"V_VP9" | b"V_PRORES" => Some(Codec::Plain),
        _ => None,
    }
}

/// Turns an element into a void one, whose ID has one byte and whose size has as many as fit.
fn erase(bytes: &mut [u8], element: &Element) {
    let place = &mut bytes[element.start..element.content.end];
    let width = (place.len() - 1).min(8);
    let size = (place.len() - 1 - width) as u64 | (1 << (7 * width));
    place.fill(0);
    place[0] = VOID as u8;
    place[1..=width].copy_from_slice(&size.to_be_bytes()[8 - width..]);
}

/// Returns the content of the first element with an ID within `range`.
fn child(bytes: &[u8], range: Range<usize>, id: u32) -> Option<Range<usize>> {
    let mut rest = Cursor::new(range);
    Some(std::iter::from_fn(|| next_element(bytes, &mut rest)).find(|element| element.id == id)?.content)
}

fn next_element(bytes: &[u8], rest: &mut Cursor) -> Option<Element> {
    let start = rest.position();
    let id = rest.big(bytes, width_at(bytes, start).filter(|width| *width <= 4)?)? as u32;
    let size = read_size(bytes, rest)?;
    let content = rest.skip(size.unwrap_or(rest.rest().len()))?;
    Some(Element { id, start, content, is_open: size.is_none() })
}

/// Reads a number of variable width (RFC 8794, section 4). The inner `None` stands for a size that is left open.
fn read_size(bytes: &[u8], rest: &mut Cursor) -> Option<Option<usize>> {
    let width = width_at(bytes, rest.position())?;
    let marked = bytes[rest.skip(width)?].iter().fold(0, |number, byte| (number << 8) | u64::from(*byte));
    let all_bits = (1 << (7 * width)) - 1;
    let number = marked & all_bits;
    if number == all_bits { Some(None) } else { number.try_into().ok().map(Some) }
}

/// The leading zeros of a number's first byte tell its width.
fn width_at(bytes: &[u8], at: usize) -> Option<usize> {
    bytes.get(at).filter(|first| **first != 0).map(|first| first.leading_zeros() as usize + 1)
}
