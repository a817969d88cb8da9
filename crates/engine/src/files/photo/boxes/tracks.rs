//! Keeps the tracks of a movie that have pictures or sound. Phones, drones and action cameras record their route in
//! further tracks, which are erased.

use std::ops::Range;

use super::{
    Found, Pruning, child, erase, next_box, next_of_kind,
    samples::{self, Packing, Track},
};
use crate::files::photo::{cursor::Cursor, frames::Codec, kept::Kept};

/// Maximum number of tracks that stay. It bounds the work, and a film in many languages has fewer.
const MAX_TRACKS: usize = 64;

/// Size of the fields with which the description of a picture begins. Boxes follow them.
const PICTURE_FIELDS_BYTES: usize = 78;

/// Cleans the tracks of `movie`, which has the children of the box `moov`. Returns whether one has pictures.
pub(super) fn clean(bytes: &mut [u8], movie: Range<usize>, kept: &mut Kept) -> Option<bool> {
    let mut tracks = Vec::new();
    let mut has_pictures = false;
    let mut has_text = false;
    let mut rest = Cursor::new(movie.clone());
    while let Some(found) = next_of_kind(bytes, &mut rest, b"trak") {
        let media = child(bytes, found.content.clone(), b"mdia")?;
        let mut handler = Cursor::new(child(bytes, media.clone(), b"hdlr")?);
        handler.skip(8)?;
        let kind = handler.code(bytes)?;
        let is_picture = matches!(&kind, b"vide" | b"pict" | b"auxv");
        let is_text = matches!(&kind, b"text" | b"sbtl" | b"subt");
        if !is_picture && !is_text && !matches!(&kind, b"soun" | b"tmcd") {
            erase(bytes, &found);
            continue;
        }
        has_pictures |= is_picture;
        has_text |= is_text;
        let tables = child(bytes, child(bytes, media, b"minf")?, b"stbl")?;
        let mut descriptions = Cursor::new(child(bytes, tables.clone(), b"stsd")?);
        descriptions.skip(8)?;
        let first = next_box(bytes, &mut descriptions.clone())?;
        let track = Track {
            id: id_of(bytes, &found)?,
            codec: if is_picture { clean_descriptions(bytes, descriptions, kept)? } else { Codec::Plain },
            packing: if kind == *b"soun" { packing_of(bytes, &first) } else { None },
        };
        samples::clean_chunks(bytes, tables, &track, kept)?;
        tracks.push(track);
        if tracks.len() > MAX_TRACKS {
            return None;
        }
    }
    // A text track of a video may have subtitles that the user wants, or the positions of a drone. Without pictures,
    // it has the chapters of a recording.
    if tracks.is_empty() || has_pictures && has_text {
        return None;
    }
    samples::clean_fragments(bytes, movie, &tracks, kept)?;
    Some(has_pictures)
}

fn id_of(bytes: &[u8], track: &Found) -> Option<usize> {
    let mut header = Cursor::new(child(bytes, track.content.clone(), b"tkhd")?);
    let version = header.big(bytes, 4)? >> 24;
    // Two times precede the ID.
    header.skip(if version == 0 { 8 } else { 16 })?;
    header.big(bytes, 4)
}

/// Cleans the descriptions of a track's pictures, and returns their codec, which must be the same in all.
fn clean_descriptions(bytes: &mut [u8], mut descriptions: Cursor, kept: &Kept) -> Option<Codec> {
    let mut common = None;
    while let Some(description) = next_box(bytes, &mut descriptions) {
        let mut fields = Cursor::new(description.content);
        fields.skip(PICTURE_FIELDS_BYTES)?;
        let configuration = |kind| child(bytes, fields.rest(), kind);
        let codec = match &description.kind {
            b"avc1" | b"avc3" => Codec::avc(&bytes[configuration(b"avcC")?])?,
            b"hvc1" | b"hev1" | b"dvh1" | b"dvhe" => {
                let configuration = configuration(b"hvcC")?;
                Codec::hevc(&mut bytes[configuration])?
            }
            b"av01" => Codec::Av1,
            b"mp4v" => Codec::Mpeg,
            b"jpeg" | b"png " => Codec::Stills,
            b"vp08" | b"vp09" | b"s263" | b"h263" => Codec::Plain,
            b"apco" | b"apcs" | b"apcn" | b"apch" | b"ap4h" | b"ap4x" => Codec::Plain,
            _ => return None,
        };
        if common.replace(codec).is_some_and(|earlier| earlier != codec) {
            return None;
        }
        Pruning { kept, is_song: false }.prune(bytes, fields.rest(), 1)?;
    }
    common
}

/// Reads the size of the samples from a QuickTime description of sound, for the codecs whose tables do not state it.
fn packing_of(bytes: &[u8], description: &Found) -> Option<Packing> {
    let field = |at, length| {
        let mut fields = Cursor::new(description.content.clone());
        fields.skip(at)?;
        fields.big(bytes, length)
    };
    let version = field(8, 2)?;
    let channels = field(16, 2)?;
    match &description.kind {
        _ if version == 1 => Some(Packing { samples: field(28, 4)?, bytes: field(36, 4)? }),
        _ if version == 2 => Some(Packing { samples: field(60, 4)?, bytes: field(56, 4)? }),
        b"twos" | b"sowt" | b"raw " | b"NONE" => {
            Some(Packing { samples: 1, bytes: channels * (field(18, 2)? / 8) })
        }
        b"ulaw" | b"alaw" => Some(Packing { samples: 1, bytes: channels }),
        b"ima4" => Some(Packing { samples: 64, bytes: channels * 34 }),
        _ => None,
    }
}
