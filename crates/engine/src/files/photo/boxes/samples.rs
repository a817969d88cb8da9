//! Finds the samples of a track, which are its frames or its packets of sound, and cleans and keeps each.

use std::ops::Range;

use super::{Found, after_version, child, next_of_kind};
use crate::files::photo::{cursor::Cursor, frames::Codec, kept::Kept};

/// A track that stays.
pub(super) struct Track {
    pub(super) id: usize,
    pub(super) codec: Codec,
    /// Replaces the size 1, which QuickTime's tables state for each sample of some kinds of sound.
    pub(super) packing: Option<Packing>,
}

/// How many samples take how many bytes.
#[derive(Clone, Copy)]
pub(super) struct Packing {
    pub(super) samples: usize,
    pub(super) bytes: usize,
}

impl Track {
    /// Cleans and keeps the sample at the start of `data`.
    fn take(&self, bytes: &mut [u8], data: &mut Cursor, size: usize, kept: &mut Kept) -> Option<()> {
        let sample = data.skip(size)?;
        kept.add(sample.clone())?;
        self.codec.clean(&mut bytes[sample])
    }
}

/// Goes through the samples that the children of a box `stbl` list. A chunk is a run of samples without gaps.
pub(super) fn clean_chunks(
    bytes: &mut [u8],
    tables: Range<usize>,
    track: &Track,
    kept: &mut Kept,
) -> Option<()> {
    let table = |kind| Some(Cursor::new(after_version(&child(bytes, tables.clone(), kind)?)));
    let mut sizes = table(b"stsz")?;
    let mut runs = table(b"stsc")?;
    let (mut offsets, offset_bytes) = match table(b"stco") {
        Some(offsets) => (offsets, 4),
        None => (table(b"co64")?, 8),
    };
    let common_size = sizes.big(bytes, 4)?;
    let packing = match common_size {
        0 => None,
        1 => Some(track.packing?),
        size => (track.codec == Codec::Plain).then_some(Packing { samples: 1, bytes: size }),
    };
    let mut left = sizes.big(bytes, 4)?;
    runs.skip(4)?;
    let mut per_chunk = 0;
    for number in 1..=offsets.big(bytes, 4)? {
        // Each entry of `runs` names the first chunk that has a new number of samples.
        if runs.clone().big(bytes, 4) == Some(number) {
            runs.skip(4)?;
            per_chunk = runs.big(bytes, 4)?;
            runs.skip(4)?;
        }
        let mut chunk = Cursor::new(offsets.big(bytes, offset_bytes)?..bytes.len());
        let count = per_chunk.min(left);
        left -= count;
        if let Some(packing) = packing {
            let size = count.checked_div(packing.samples)?.checked_mul(packing.bytes)?;
            track.take(bytes, &mut chunk, size, kept)?;
            continue;
        }
        for _ in 0..count {
            let size = if common_size == 0 { sizes.big(bytes, 4)? } else { common_size };
            track.take(bytes, &mut chunk, size, kept)?;
        }
    }
    (left == 0).then_some(())
}

/// Goes through the samples in the fragments of a file (ISO/IEC 14496-12, section 8.8). Fails if a fragment has
/// samples of a track that was erased, since the offsets of the other tracks can depend on them.
pub(super) fn clean_fragments(
    bytes: &mut [u8],
    movie: Range<usize>,
    tracks: &[Track],
    kept: &mut Kept,
) -> Option<()> {
    const HAS_BASE: usize = 0x1;
    const HAS_DESCRIPTION: usize = 0x2;
    const HAS_DURATION: usize = 0x8;
    const HAS_SIZE: usize = 0x10;
    const IS_BASED_ON_FRAGMENT: usize = 0x2_0000;
    let defaults = child(bytes, movie, b"mvex").unwrap_or_default();
    let sizes: Vec<_> = tracks.iter().map(|track| default_size(bytes, defaults.clone(), track.id)).collect();
    let mut file = Cursor::new(0..bytes.len());
    while let Some(Found { start, content, .. }) = next_of_kind(bytes, &mut file, b"moof") {
        let mut data = Cursor::new(start..bytes.len());
        let mut parts = Cursor::new(content);
        while let Some(part) = next_of_kind(bytes, &mut parts, b"traf") {
            let mut header = Cursor::new(child(bytes, part.content.clone(), b"tfhd")?);
            let flags = header.big(bytes, 4)?;
            let id = header.big(bytes, 4)?;
            let index = tracks.iter().position(|track| track.id == id)?;
            let base = if flags & HAS_BASE != 0 {
                header.big(bytes, 8)?
            } else if flags & IS_BASED_ON_FRAGMENT != 0 {
                start
            } else {
                data.position()
            };
            skip_fields(&mut header, flags & (HAS_DESCRIPTION | HAS_DURATION))?;
            let size = if flags & HAS_SIZE == 0 { sizes[index] } else { header.big(bytes, 4) };
            data = clean_runs(bytes, part.content, base, size, &tracks[index], kept)?;
        }
    }
    Some(())
}

/// Goes through the boxes `trun` of a track's part of a fragment. Returns what follows their samples.
fn clean_runs(
    bytes: &mut [u8],
    part: Range<usize>,
    base: usize,
    default_size: Option<usize>,
    track: &Track,
    kept: &mut Kept,
) -> Option<Cursor> {
    const HAS_OFFSET: usize = 0x1;
    const HAS_FIRST_FLAGS: usize = 0x4;
    const HAS_DURATIONS: usize = 0x100;
    const HAS_SIZES: usize = 0x200;
    const HAS_FLAGS: usize = 0x400;
    const HAS_DELAYS: usize = 0x800;
    let mut data = Cursor::new(base..bytes.len());
    let mut runs = Cursor::new(part);
    while let Some(run) = next_of_kind(bytes, &mut runs, b"trun") {
        let mut fields = Cursor::new(run.content);
        let flags = fields.big(bytes, 4)?;
        let count = fields.big(bytes, 4)?;
        if flags & HAS_OFFSET != 0 {
            let offset = i32::from_be_bytes(fields.code(bytes)?);
            data = Cursor::new(base.checked_add_signed(offset as isize)?..bytes.len());
        }
        skip_fields(&mut fields, flags & HAS_FIRST_FLAGS)?;
        for _ in 0..count {
            skip_fields(&mut fields, flags & HAS_DURATIONS)?;
            let size = if flags & HAS_SIZES == 0 { default_size } else { fields.big(bytes, 4) };
            skip_fields(&mut fields, flags & (HAS_FLAGS | HAS_DELAYS))?;
            track.take(bytes, &mut data, size?, kept)?;
        }
    }
    Some(data)
}

/// Returns the size that a track's samples have unless a fragment states another. `defaults` has the boxes `trex`.
fn default_size(bytes: &[u8], defaults: Range<usize>, id: usize) -> Option<usize> {
    let mut rest = Cursor::new(defaults);
    loop {
        let mut fields = Cursor::new(after_version(&next_of_kind(bytes, &mut rest, b"trex")?.content));
        if fields.big(bytes, 4)? == id {
            fields.skip(8)?;
            return fields.big(bytes, 4);
        }
    }
}

/// Skips a field of four bytes for each flag that is set.
fn skip_fields(fields: &mut Cursor, flags: usize) -> Option<Range<usize>> {
    fields.skip(4 * flags.count_ones() as usize)
}
