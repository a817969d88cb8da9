//! Overwrites the metadata of HEIC and AVIF photos, and of MP4 and QuickTime videos.
//!
//! Such a file consists of nested boxes (ISO/IEC 14496-12), which refer to data by its offset. So nothing may
//! move. The orientation has its own boxes, which stay.

mod tracks;

use std::ops::Range;

use super::{Unclean, check_unparsed, contains};

/// Maximum number of metadata items in a photo. It bounds the work, and a phone writes fewer than ten.
const MAX_ITEMS: usize = 64;

/// An EXIF item without tags: the offset of the TIFF header, that header, and an empty directory.
const EMPTY_EXIF: &[u8] = b"\0\0\0\0MM\0*\0\0\0\x08\0\0\0\0\0\0";

const EMPTY_XMP: &[u8] = b"<x:xmpmeta xmlns:x=\"adobe:ns:meta/\"/>";

/// Signs that a box of a video has a location, as Android, 3GPP, Apple, XMP, EXIF and GoPro write it.
const LOCATION_MARKS: [&[u8]; 6] =
    [b"\xa9xyz", b"loci", b"quicktime.location", b"ns.adobe.com", b"Exif", b"GPMF"];

/// Signs of positions that a camera has put outside all tracks: NMEA sentences, the blocks of dashcams, the
/// trailer of Insta360, and the camcorder data within H.264 frames.
const STRAY_MARKS: [&[u8]; 6] =
    [b"GPRMC,", b"GNRMC,", b"GPGGA,", b"freeGPS", b"8db42d694ccc4187", b"\x9a\x66MDPM"];

/// The position of a box in the file.
struct Found {
    kind: [u8; 4],
    start: usize,
    content: Range<usize>,
}

/// A part of a photo that has metadata.
struct Item {
    id: usize,
    is_exif: bool,
}

pub(super) fn clean(bytes: &mut [u8]) -> Result<(), Unclean> {
    let mut at = 0;
    let mut is_photo = false;
    while let Some(found) = box_at(bytes, at..bytes.len()) {
        at = found.content.end;
        match &found.kind {
            b"meta" if child(bytes, after_version(&found.content), b"iinf").is_some() => {
                is_photo = true;
                clean_items(bytes, after_version(&found.content)).ok_or(Unclean::Unsupported)?;
            }
            b"moov" => clean_movie(bytes, found.content, true),
            b"meta" | b"udta" | b"uuid" | b"free" | b"skip" => erase_if_located(bytes, &found),
            // The video of a motion photo, Samsung's notes, and the routes of dashcams.
            b"mpvd" | b"sefd" | [b'g', b'p', b's', _] | b"GPS " => erase(bytes, &found),
            _ => {}
        }
    }
    if let Some(movie) = child(bytes, 0..bytes.len(), b"moov") {
        tracks::erase_metadata(bytes, movie, is_photo).ok_or(Unclean::Unsupported)?;
        if STRAY_MARKS.iter().any(|mark| contains(bytes, mark)) {
            return Err(Unclean::Unsupported);
        }
    } else if !is_photo {
        // The tracks of a recording that was cut short cannot be told apart.
        return Err(Unclean::Damaged);
    }
    // The items of a photo that was cut short are overwritten already, or it has been refused.
    if is_photo && bytes.get(at + 4..at + 8) == Some(b"mdat") { Ok(()) } else { check_unparsed(&bytes[at..]) }
}

/// Erases the location from the description of a movie and, if `has_tracks`, from those of its tracks.
fn clean_movie(bytes: &mut [u8], mut range: Range<usize>, has_tracks: bool) {
    while let Some(found) = box_at(bytes, range.clone()) {
        range.start = found.content.end;
        match &found.kind {
            b"trak" if has_tracks => clean_movie(bytes, found.content, false),
            b"meta" | b"udta" | b"uuid" => erase_if_located(bytes, &found),
            _ => {}
        }
    }
}

/// Other boxes of these kinds stay, since they have the title and the artist of music.
fn erase_if_located(bytes: &mut [u8], found: &Found) {
    if LOCATION_MARKS.iter().any(|mark| contains(&bytes[found.content.clone()], mark)) {
        erase(bytes, found);
    }
}

/// Turns a box into unused space.
fn erase(bytes: &mut [u8], found: &Found) {
    bytes[found.start + 4..found.start + 8].copy_from_slice(b"free");
    bytes[found.content.clone()].fill(0);
}

/// Overwrites the EXIF and XMP items of a photo. `meta` has the children of the box of that name. Returns
/// `None` if an item cannot be found.
fn clean_items(bytes: &mut [u8], meta: Range<usize>) -> Option<()> {
    let items = metadata_items(bytes, child(bytes, meta.clone(), b"iinf")?)?;
    let mut places = Vec::new();
    for item in &items {
        places.push(locate(bytes, meta.clone(), item.id)?);
    }
    for (item, place) in items.iter().zip(places) {
        let place = bytes.get_mut(place)?;
        let (empty, padding) = if item.is_exif { (EMPTY_EXIF, 0) } else { (EMPTY_XMP, b' ') };
        place.fill(padding);
        if let Some(start) = place.get_mut(..empty.len()) {
            start.copy_from_slice(empty);
        }
    }
    Some(())
}

/// Lists the items with metadata. `list` is the content of the box `iinf`.
fn metadata_items(bytes: &[u8], mut list: Range<usize>) -> Option<Vec<Item>> {
    let count_bytes = if *bytes[list.clone()].first()? == 0 { 2 } else { 4 };
    list.start += 4 + count_bytes;
    let mut items = Vec::new();
    while !list.is_empty() {
        let entry = box_at(bytes, list.clone())?.content;
        list.start = entry.end;
        let mut entry = Numbers(&bytes[entry]);
        let version @ 2.. = entry.next(4)? >> 24 else { return None };
        let id = entry.next(if version == 2 { 2 } else { 4 })?;
        // The item's type follows the index of its protection.
        let kind = entry.0.get(2..6)?;
        if kind == b"Exif" || kind == b"mime" {
            items.push(Item { id, is_exif: kind == b"Exif" });
        }
        if items.len() > MAX_ITEMS {
            return None;
        }
    }
    Some(items)
}

/// Returns where an item is, according to the box `iloc`. An item in several pieces is not supported.
fn locate(bytes: &[u8], meta: Range<usize>, wanted: usize) -> Option<Range<usize>> {
    let mut table = Numbers(&bytes[child(bytes, meta.clone(), b"iloc")?]);
    let version = table.next(4)? >> 24;
    let sizes = table.next(2)?;
    let [offset_bytes, length_bytes, base_bytes, index_bytes] =
        [12, 8, 4, 0].map(|shift| (sizes >> shift) & 15);
    let index_bytes = if version == 0 { 0 } else { index_bytes };
    let id_bytes = if version < 2 { 2 } else { 4 };
    for _ in 0..table.next(id_bytes)? {
        let id = table.next(id_bytes)?;
        let method = if version == 0 { 0 } else { table.next(2)? & 15 };
        let is_in_this_file = table.next(2)? == 0;
        let base = table.next(base_bytes)?;
        let pieces = table.next(2)?;
        if id != wanted {
            table.0 = table.0.get(pieces * (index_bytes + offset_bytes + length_bytes)..)?;
            continue;
        }
        let origin = match method {
            0 => 0,
            1 => child(bytes, meta, b"idat")?.start,
            _ => return None,
        };
        table.next(index_bytes)?;
        let start = table.next(offset_bytes)?.checked_add(base)?.checked_add(origin)?;
        let end = start.checked_add(table.next(length_bytes)?)?;
        // A length of 0 means the whole file.
        return (is_in_this_file && pieces == 1 && end > start).then_some(start..end);
    }
    None
}

/// Skips the version and the flags with which some boxes begin.
fn after_version(content: &Range<usize>) -> Range<usize> {
    content.start + 4..content.end
}

/// Returns the content of the first box of a kind within `range`.
fn child(bytes: &[u8], mut range: Range<usize>, kind: &[u8; 4]) -> Option<Range<usize>> {
    loop {
        let found = box_at(bytes, range.clone())?;
        if found.kind == *kind {
            return Some(found.content);
        }
        range.start = found.content.end;
    }
}

/// Returns the box at the start of `range`, if it ends within that range.
fn box_at(bytes: &[u8], range: Range<usize>) -> Option<Found> {
    let mut header = Numbers(bytes.get(range.clone())?);
    let size = header.next(4)?;
    let kind = (header.next(4)? as u32).to_be_bytes();
    let size = match size {
        0 => range.len(),
        1 => header.next(8)?,
        size => size,
    };
    let content = range.end - header.0.len()..range.start.checked_add(size)?;
    (content.start <= content.end && content.end <= range.end).then_some(Found {
        kind,
        start: range.start,
        content,
    })
}

/// Reads big-endian numbers from the start of a slice.
struct Numbers<'a>(&'a [u8]);

impl Numbers<'_> {
    fn next(&mut self, length: usize) -> Option<usize> {
        let (number, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        number.iter().try_fold(0_usize, |sum, byte| Some(sum.checked_mul(256)? + usize::from(*byte)))
    }
}
