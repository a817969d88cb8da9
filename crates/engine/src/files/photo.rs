//! Lets a picture or a video be attached only if it is known to carry no location. It does no I/O.
//!
//! Each format that warren can read has a list of the parts that are needed to show it: pixels, sound, timing,
//! orientation and colours. All other parts are removed, whatever they hold. A picture or video in another format,
//! with another codec, or with damage is refused. The bytes are changed in place, since a router has no memory for
//! a second copy.
//!
//! The functions in this folder return `None` for a file that they cannot show to be clean.

mod boxes;
mod cursor;
mod exif;
mod format;
mod frames;
mod kept;
mod matroska;
mod songs;
mod stills;
#[cfg(test)]
mod tests;
mod tiff;

use format::Format;

/// A picture or video that may still tell where it was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "it may tell where it was taken, and warren cannot remove that from this file; convert it to JPEG or MP4, or \
     send it as it is: to one peer with 'warren send-file', or to the room with 'warren attach --original'"
)]
pub(crate) struct Unclean;

/// Reduces a picture, a video or the cover of a song to the parts that cannot have a location. Other files stay
/// unchanged. `name` and `media_type` may be empty, and matter only if the content is of no known format.
pub(crate) fn remove_location(mut bytes: Vec<u8>, name: &str, media_type: &str) -> Result<Vec<u8>, Unclean> {
    let format = Format::of(&bytes);
    if format == Format::Unknown && format::is_labelled_as_picture(name, media_type) {
        return Err(Unclean);
    }
    let length = clean(format, &mut bytes).ok_or(Unclean)?;
    bytes.truncate(length);
    // A file can embed a picture in a part that nothing here has read. A TIFF file itself begins like EXIF data.
    let start = usize::from(format == Format::Tiff);
    if format != Format::Ordinary && exif::has_metadata(&bytes[start..]) {
        return Err(Unclean);
    }
    Ok(bytes)
}

/// Cleans a file, and returns its new length.
fn clean(format: Format, bytes: &mut [u8]) -> Option<usize> {
    match format {
        Format::Jpeg => stills::clean_jpeg(bytes),
        Format::Png => stills::clean_png(bytes),
        Format::WebP => stills::clean_webp(bytes),
        Format::Gif => stills::clean_gif(bytes),
        Format::Tiff => tiff::clean(bytes),
        Format::Boxes => boxes::clean(bytes),
        Format::Matroska => matroska::clean(bytes),
        Format::Song => songs::clean(bytes),
        Format::Bitmap | Format::Ordinary | Format::Unknown => Some(bytes.len()),
        Format::Unsupported => None,
    }
}

/// Cleans a frame or a cover within another file. Nothing there may move, so zeros fill the space that is freed.
fn clean_embedded(bytes: &mut [u8]) -> Option<()> {
    let format @ (Format::Jpeg | Format::Png | Format::WebP | Format::Gif | Format::Bitmap) =
        Format::of(bytes)
    else {
        return None;
    };
    let length = clean(format, bytes)?;
    bytes[length..].fill(0);
    Some(())
}

/// Whether a tag with this name stays. A video keeps only what players show. A song is no picture, so it loses only
/// the tags in which recorders note their position.
fn is_tag_kept(name: &[u8], is_song: bool) -> bool {
    const SHOWN: [&[u8]; 14] = [
        b"title",
        b"artist",
        b"album",
        b"duration",
        b"encoder",
        b"\xa9nam",
        b"\xa9art",
        b"\xa9alb",
        b"\xa9too",
        b"\xa9swr",
        b"titl",
        b"perf",
        b"albm",
        b"covr",
    ];
    const POSITIONS: [&[u8]; 6] = [b"\xa9xyz", b"xmp_", b"gps", b"location", b"latitude", b"longitude"];
    if is_song {
        !matches!(name, b"loci" | b"free") && !POSITIONS.iter().any(|word| find_word(name, word).is_some())
    } else {
        SHOWN.iter().any(|shown| name.eq_ignore_ascii_case(shown))
    }
}

/// Returns where `word` first occurs, in upper or lower case.
fn find_word(bytes: &[u8], word: &[u8]) -> Option<usize> {
    bytes.windows(word.len()).position(|window| window.eq_ignore_ascii_case(word))
}
