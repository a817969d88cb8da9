//! Cleans MP4 and QuickTime videos, and HEIC and AVIF photos.
//!
//! Such a file consists of nested boxes (ISO/IEC 14496-12), which refer to data by its offset. So nothing may
//! move: a box that is not needed becomes unused space, and data that belongs to no picture or sound becomes zeros.

mod items;
mod samples;
mod tags;
mod tracks;

use std::ops::Range;

use super::{cursor::Cursor, kept::Kept};

/// Maximum nesting of boxes. It bounds the stack, and the tables of a track are at the fifth level.
const MAX_DEPTH: usize = 8;

/// The needed boxes that consist of other boxes.
const CONTAINERS: [&[u8; 4]; 14] = [
    b"moov", b"trak", b"edts", b"tapt", b"mdia", b"minf", b"dinf", b"stbl", b"mvex", b"moof", b"traf",
    b"mfra", b"iprp", b"ipco",
];

/// The needed boxes that stay as they are: those for tracks, for fragments, for the items of a photo, and for decoding
/// and showing a picture.
const NEEDED: &[&[u8; 4]] = &[
    b"ftyp", b"mvhd", b"iods", b"tkhd", b"tref", b"elst", b"clef", b"prof", b"enof", b"mdhd", b"elng",
    b"vmhd", b"smhd", b"nmhd", b"gmhd", b"sthd", b"dref", b"stsd", b"stts", b"ctts", b"cslg", b"stss",
    b"stps", b"sdtp", b"stsc", b"stsz", b"stco", b"co64", b"sgpd", b"sbgp", b"subs", b"styp", b"sidx",
    b"mehd", b"trex", b"mfhd", b"tfhd", b"tfdt", b"trun", b"tfra", b"mfro", b"pitm", b"iloc", b"iinf",
    b"iref", b"ipma", b"grpl", b"avcC", b"hvcC", b"lhvC", b"av1C", b"vpcC", b"esds", b"d263", b"glbl",
    b"dvcC", b"dvvC", b"dvwC", b"btrt", b"colr", b"gama", b"chrm", b"mdcv", b"clli", b"cclv", b"amve",
    b"SmDm", b"CoLL", b"pasp", b"clap", b"fiel", b"ispe", b"pixi", b"irot", b"imir", b"iscl", b"rloc",
    b"auxC", b"auxi", b"ccst", b"lsel", b"a1op", b"a1lx", b"oinf", b"tols", b"st3d", b"sv3d", b"vexu",
    b"hfov",
];

/// The position of a box in the file.
struct Found {
    kind: [u8; 4],
    start: usize,
    content: Range<usize>,
}

/// Cleans a file, and returns its length without the trailer that some cameras append.
pub(super) fn clean(bytes: &mut [u8]) -> Option<usize> {
    let mut kept = Kept::new(bytes.len());
    let mut photo = None;
    let mut movie = None;
    let mut rest = Cursor::new(0..bytes.len());
    while let Some(found) = next_box(bytes, &mut rest) {
        match &found.kind {
            b"mdat" => kept.add_area(found.content)?,
            b"moov" if movie.is_some() => return None,
            b"moov" => movie = Some(found.content),
            b"meta" if has_items(bytes, &found) && photo.is_some() => return None,
            b"meta" if has_items(bytes, &found) => {
                let children = after_version(&found.content);
                if let Some(data) = child(bytes, children.clone(), b"idat") {
                    kept.add_area(data)?;
                }
                photo = Some(children);
            }
            _ => {}
        }
    }
    let bytes = &mut bytes[..rest.position()];
    let is_song = match (&photo, movie) {
        // The tracks of a recording that was cut short cannot be told apart.
        (None, None) => return None,
        (_, Some(movie)) => !tracks::clean(bytes, movie, &mut kept)? && photo.is_none(),
        (Some(_), None) => false,
    };
    if let Some(photo) = photo {
        items::clean(bytes, photo, &mut kept)?;
    }
    let length = bytes.len();
    Pruning { kept: &kept, is_song }.prune(bytes, 0..length, 0)?;
    kept.erase_rest(bytes)?;
    Some(length)
}

/// What decides which boxes stay.
struct Pruning<'a> {
    /// Knows the boxes with the data of tracks and items.
    kept: &'a Kept,
    is_song: bool,
}

impl Pruning<'_> {
    /// Erases all boxes in `range` that are not needed, and the bytes behind the last box.
    fn prune(&self, bytes: &mut [u8], range: Range<usize>, depth: usize) -> Option<()> {
        /// Where the name of a handler begins, which is a free text.
        const HANDLER_NAME: usize = 24;
        if depth > MAX_DEPTH {
            return None;
        }
        let mut rest = Cursor::new(range);
        while let Some(found) = next_box(bytes, &mut rest) {
            let content = found.content.clone();
            match &found.kind {
                b"mdat" | b"idat" if self.kept.is_in_area(&content) => {}
                b"meta" if depth == 0 && has_items(bytes, &found) => {
                    self.prune(bytes, after_version(&content), depth + 1)?;
                }
                b"meta" => tags::clean_list(bytes, &found, self.is_song)?,
                b"udta" => tags::clean_user_data(bytes, content, self.is_song)?,
                b"hdlr" if self.is_song => {}
                b"hdlr" => bytes[content].get_mut(HANDLER_NAME..).unwrap_or_default().fill(0),
                kind if CONTAINERS.contains(&kind) => self.prune(bytes, content, depth + 1)?,
                kind if NEEDED.contains(&kind) => {}
                _ => erase(bytes, &found),
            }
        }
        bytes[rest.rest()].fill(0);
        Some(())
    }
}

/// Whether a box `meta` describes a photo, rather than the tags of a movie.
fn has_items(bytes: &[u8], meta: &Found) -> bool {
    child(bytes, after_version(&meta.content), b"iinf").is_some()
}

/// Turns a box into unused space.
fn erase(bytes: &mut [u8], found: &Found) {
    if !matches!(&found.kind, b"skip" | b"wide") {
        bytes[found.start + 4..found.start + 8].copy_from_slice(b"free");
    }
    bytes[found.content.clone()].fill(0);
}

/// Skips the version and the flags with which some boxes begin.
fn after_version(content: &Range<usize>) -> Range<usize> {
    content.end.min(content.start + 4)..content.end
}

/// Returns the content of the first box of a kind within `range`.
fn child(bytes: &[u8], range: Range<usize>, kind: &[u8; 4]) -> Option<Range<usize>> {
    Some(next_of_kind(bytes, &mut Cursor::new(range), kind)?.content)
}

/// Reads up to and including the next box of a kind.
fn next_of_kind(bytes: &[u8], rest: &mut Cursor, kind: &[u8; 4]) -> Option<Found> {
    std::iter::from_fn(|| next_box(bytes, rest)).find(|found| found.kind == *kind)
}

/// Reads the next box. `rest` stays unchanged if it does not begin with a whole box.
fn next_box(bytes: &[u8], rest: &mut Cursor) -> Option<Found> {
    let start = rest.position();
    let mut fields = rest.clone();
    let size = fields.big(bytes, 4)?;
    let kind = fields.code(bytes)?;
    let size = match size {
        0 => rest.rest().len(),
        1 => fields.big(bytes, 8)?,
        size => size,
    };
    let content = fields.skip(size.checked_sub(fields.position() - start)?)?;
    *rest = fields;
    Some(Found { kind, start, content })
}
