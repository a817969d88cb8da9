//! EXIF data, of which a picture keeps only its orientation.

use super::tiff::Order;

/// The beginning of a JPEG segment with EXIF data.
pub(super) const PREFIX: &[u8] = b"Exif\0\0";

/// The orientation of a picture that is stored as it is shown.
pub(super) const UPRIGHT: u8 = 1;

/// A TIFF header, and a directory with one entry of the type SHORT, up to the low byte of its value.
const BEFORE_ORIENTATION: &[u8] = b"MM\0*\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0";

/// The rest of that entry, and the end of the directories.
const AFTER_ORIENTATION: &[u8] = &[0; 6];

/// How the metadata of a picture begins, wherever that picture is embedded: EXIF, XMP, IPTC, and ImageMagick's copies
/// of them. Each is too long to occur by chance.
const MARKS: [&[u8]; 9] = [
    b"Exif\0\0II*\0",
    b"Exif\0\0MM\0*",
    b"II*\0\x08\0\0\0",
    b"MM\0*\0\0\0\x08",
    b"adobe.com/xap/1.0/\0",
    b"adobe.com/exif/",
    b"XML:com.adobe.xmp",
    b"Photoshop 3.0\x008BIM",
    b"Raw profile type",
];

/// Returns the orientation in EXIF data, if the picture has to be turned or mirrored.
pub(super) fn orientation(data: &[u8]) -> Option<u8> {
    const TAG: usize = 0x0112;
    let tiff = data.strip_prefix(PREFIX).unwrap_or(data);
    let order = Order::of(tiff);
    let mut entries = order.directory(tiff, order.number(tiff, 4, 4)?)?;
    let entry = entries.find(|entry| order.number(tiff, *entry, 2) == Some(TAG))?;
    let value @ 2..=8 = order.number(tiff, entry + 8, 2)? else { return None };
    Some(value as u8)
}

/// Returns EXIF data with nothing but an orientation.
pub(super) fn with_orientation(orientation: u8) -> Vec<u8> {
    [BEFORE_ORIENTATION, &[orientation], AFTER_ORIENTATION].concat()
}

/// Whether the metadata of a picture is anywhere in `bytes`, other than that of [`with_orientation`].
pub(super) fn has_metadata(bytes: &[u8]) -> bool {
    let mut is_initial = [false; 256];
    for mark in MARKS {
        is_initial[usize::from(mark[0])] = true;
    }
    let mut rest = bytes;
    while let [first, following @ ..] = rest {
        if is_initial[*first as usize] && begins_with_metadata(rest) {
            return true;
        }
        rest = following;
    }
    false
}

fn begins_with_metadata(bytes: &[u8]) -> bool {
    let is_only_orientation = || {
        let rest = bytes.strip_prefix(PREFIX).unwrap_or(bytes).strip_prefix(BEFORE_ORIENTATION);
        rest.and_then(|rest| rest.get(1..)).is_some_and(|rest| rest.starts_with(AFTER_ORIENTATION))
    };
    MARKS.iter().any(|mark| mark[0] == bytes[0] && bytes.starts_with(mark)) && !is_only_orientation()
}
