//! Erases the tracks of an MP4 or QuickTime video that have neither pictures nor sound. Phones, drones and action
//! cameras record their route in such tracks.
//!
//! The data of all tracks is interleaved in the box `mdat`, in chunks. A track lists the offsets of its
//! chunks, so a chunk ends at the latest where the next one of any track begins.

use std::ops::Range;

use super::{Found, box_at, child, erase};

/// Maximum number of chunks in a video with such tracks, so that their list takes at most 1 MiB. A chunk for each
/// frame of three tracks would reach it after 24 minutes, which do not fit into an attachment.
const MAX_CHUNKS: usize = 128 * 1024;

/// The start of a chunk.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Chunk {
    offset: u32,
    is_kept: bool,
}

/// Erases the metadata tracks of `movie`, which has the children of the box `moov`. Returns `None` if the file
/// has such a track and it cannot be erased.
pub(super) fn erase_metadata(bytes: &mut [u8], movie: Range<usize>, is_photo: bool) -> Option<()> {
    let has_kind = |kinds: &[&[u8; 4]]| {
        tracks(bytes, movie.clone()).any(|(_, kind)| kinds.iter().any(|wanted| **wanted == kind))
    };
    let text_kinds = [b"text", b"sbtl", b"subt"];
    // A text track of a video may have subtitles that the user wants, or the positions of a drone. Without pictures,
    // it has the chapters of a recording.
    if has_kind(&[b"vide"]) && has_kind(&text_kinds) {
        return None;
    }
    let is_kept = |kind: &[u8; 4]| {
        matches!(kind, b"vide" | b"soun" | b"pict" | b"auxv" | b"tmcd") || text_kinds.contains(&kind)
    };
    if tracks(bytes, movie.clone()).all(|(_, kind)| is_kept(&kind)) {
        return Some(());
    }
    // The items of a photo and the fragments of a video are not in the lists of chunks.
    if is_photo || child(bytes, movie.clone(), b"mvex").is_some() {
        return None;
    }
    let mut chunks = Vec::new();
    for (track, kind) in tracks(bytes, movie.clone()) {
        add_chunks(bytes, &track, is_kept(&kind), &mut chunks)?;
    }
    erase_chunks(bytes, chunks)?;
    let mut rest = movie;
    while let Some((track, kind)) = next_track(bytes, &mut rest) {
        if !is_kept(&kind) {
            erase(bytes, &track);
        }
    }
    Some(())
}

/// Lists the tracks of a movie, each with its kind.
fn tracks(bytes: &[u8], mut movie: Range<usize>) -> impl Iterator<Item = (Found, [u8; 4])> {
    std::iter::from_fn(move || next_track(bytes, &mut movie))
}

/// Takes the next track from `rest`, with the kind that its handler names. A box without media is no track.
fn next_track(bytes: &[u8], rest: &mut Range<usize>) -> Option<(Found, [u8; 4])> {
    loop {
        let found = box_at(bytes, rest.clone())?;
        rest.start = found.content.end;
        if found.kind == *b"trak"
            && let Some(media) = child(bytes, found.content.clone(), b"mdia")
        {
            let handler =
                child(bytes, media, b"hdlr").and_then(|handler| bytes[handler].get(8..)?.first_chunk());
            return Some((found, handler.copied().unwrap_or_default()));
        }
    }
}

/// Reads a track's list of chunks, whose offsets have 32 or 64 bits.
fn add_chunks(bytes: &[u8], track: &Found, is_kept: bool, chunks: &mut Vec<Chunk>) -> Option<()> {
    let mut tables = track.content.clone();
    for kind in [b"mdia", b"minf", b"stbl"] {
        tables = child(bytes, tables, kind)?;
    }
    let (table, width) = match child(bytes, tables.clone(), b"stco") {
        Some(table) => (table, 4),
        None => (child(bytes, tables, b"co64")?, 8),
    };
    let count = u32::from_be_bytes(*bytes[table.clone()].get(4..)?.first_chunk()?) as usize;
    if count > MAX_CHUNKS - chunks.len() {
        return None;
    }
    // An attachment is far smaller than 4 GiB, so the low half of an offset is enough.
    for entry in bytes[table].get(8..8 + count * width)?.chunks_exact(width) {
        chunks.push(Chunk { offset: u32::from_be_bytes(*entry.last_chunk()?), is_kept });
    }
    Some(())
}

/// Overwrites the chunks that are not kept. Returns `None` if one of them is outside the boxes `mdat`.
fn erase_chunks(bytes: &mut [u8], mut chunks: Vec<Chunk>) -> Option<()> {
    // An empty chunk can have the offset of a kept one. It then comes first, and so stays empty.
    chunks.sort_unstable();
    let mut data = 0..0;
    for (at, chunk) in chunks.iter().enumerate().filter(|(_, chunk)| !chunk.is_kept) {
        let start = chunk.offset as usize;
        while data.end < start {
            data = child(bytes, data.end..bytes.len(), b"mdat")?;
        }
        if start < data.start {
            return None;
        }
        let end = chunks.get(at + 1).map_or(data.end, |next| data.end.min(next.offset as usize));
        bytes[start..end].fill(0);
    }
    Some(())
}
