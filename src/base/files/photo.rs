//! Removes the location from a photo or a video before it is attached. It does no I/O.
//!
//! A location can be in EXIF, XMP or IPTC data, in a maker's notes, or in a further picture behind the first.
//! So all of these are removed, and only the orientation is written back. The pixels and the colour profile
//! stay as they are. The bytes are changed in place, since a router has no memory for a second copy.

mod boxes;
#[cfg(test)]
mod tests;

/// Why a file may still tell where it was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unclean {
    #[error("it is damaged, and may tell where it was taken; {REMEDY}")]
    Damaged,
    #[error("it may tell where it was taken, and warren cannot remove that from this format; {REMEDY}")]
    Unsupported,
}

const REMEDY: &str = "convert it, or send it as it is: to one peer with 'warren send-file', or to the room with \
                      'warren attach --original'";

/// Signs of a location in a Matroska or WebM video: its tag, and the codecs of subtitles and of data tracks.
const MATROSKA_MARKS: [&[u8]; 4] = [b"LOCATION", b"S_TEXT/", b"D_WEBVTT/", b"GPSLatitude"];

/// The beginning of a JPEG segment with EXIF data.
const EXIF_PREFIX: &[u8] = b"Exif\0\0";

// Tags of TIFF, the format of EXIF data.
const ORIENTATION_TAG: u16 = 0x0112;
/// XMP, IPTC, Photoshop's resources, and GPS.
const LOCATION_TAGS: [u16; 4] = [0x02bc, 0x83bb, 0x8649, 0x8825];

/// Removes all metadata that can have a location. A file that is no photo or video stays unchanged.
///
/// After an error, the bytes must not be used.
pub(crate) fn remove_location(bytes: &mut Vec<u8>) -> Result<(), Unclean> {
    match bytes[..] {
        [0xff, 0xd8, 0xff, ..] => clean_jpeg(Filter::new(bytes)),
        [0x89, b'P', b'N', b'G', ..] => clean_png(Filter::new(bytes)),
        [b'R', b'I', b'F', b'F', _, _, _, _, b'W', b'E', b'B', b'P', ..] => clean_webp(bytes),
        // Canon's raw format CR3, the containers of JPEG XL and JPEG 2000, Photoshop, and Fujifilm's raw format.
        [_, _, _, _, b'f', b't', b'y', b'p', b'c', b'r', b'x', b' ', ..]
        | [0, 0, 0, 12, b'J', b'X', b'L', b' ', ..]
        | [0, 0, 0, 12, b'j', b'P', b' ', b' ', ..]
        | [b'8', b'B', b'P', b'S', 0, ..]
        | [b'F', b'U', b'J', b'I', b'F', b'I', b'L', b'M', b'C', b'C', b'D', ..] => Err(Unclean::Unsupported),
        [_, _, _, _, b'f', b't', b'y', b'p', ..] => boxes::clean(bytes),
        // Older QuickTime files have no `ftyp`. No text begins like the size of their first box.
        [0..=0x1f, _, _, _, a, b, c, d, ..]
            if matches!(&[a, b, c, d], b"moov" | b"mdat" | b"wide" | b"free" | b"skip" | b"pnot") =>
        {
            boxes::clean(bytes)
        }
        [b'G', b'I', b'F', b'8', ..] if contains(bytes, b"GPSLatitude") => Err(Unclean::Unsupported),
        // Dashcams and camcorders put their positions among the frames of AVI files and MPEG transport streams.
        [b'R', b'I', b'F', b'F', _, _, _, _, b'A', b'V', b'I', b' ', ..] => Err(Unclean::Unsupported),
        _ if is_transport_stream(bytes) => Err(Unclean::Unsupported),
        [0x1a, 0x45, 0xdf, 0xa3, ..] if MATROSKA_MARKS.iter().any(|mark| contains(bytes, mark)) => {
            Err(Unclean::Unsupported)
        }
        // TIFF, and the raw formats that are based on it. Olympus and Panasonic have their own magic numbers.
        [b'I', b'I', b'*' | b'U', 0, ..]
        | [b'M', b'M', 0, b'*', ..]
        | [b'I', b'I', b'R', b'O' | b'S', ..]
            if LOCATION_TAGS.iter().any(|tag| tiff_value(bytes, *tag).is_some()) =>
        {
            Err(Unclean::Unsupported)
        }
        _ => Ok(()),
    }
}

/// Whether a file begins with the packets of an MPEG transport stream. AVCHD puts four bytes before each.
fn is_transport_stream(bytes: &[u8]) -> bool {
    const SYNC_BYTE: u8 = 0x47;
    let has_packets =
        |prefix: usize| (0..8).all(|n| bytes.get(prefix + n * (prefix + 188)) == Some(&SYNC_BYTE));
    // A text can have a `G` at those places too, but has no zero bytes.
    (has_packets(0) || has_packets(4)) && bytes.contains(&0)
}

/// Filters the segments of a JPEG file (ITU T.81, annex B).
fn clean_jpeg(mut filter: Filter<'_>) -> Result<(), Unclean> {
    filter.keep(2);
    let mut is_in_scan = false;
    loop {
        let rest = filter.rest();
        match *rest {
            // The end of the picture.
            [0xff, 0xd9, ..] => return filter.finish(2),
            [0xff, 0xff, ..] => filter.keep(1),
            // An escaped 0xff or a restart marker among the pixels.
            [0xff, 0 | 0xd0..=0xd7, ..] if is_in_scan => filter.keep(2),
            [0xff, marker @ 0xc0..=0xfe, high, low, ..] => {
                let length = 2 + usize::from(u16::from_be_bytes([high, low]));
                let Some(data) = rest.get(4..length) else { return filter.finish_damaged() };
                is_in_scan = marker == 0xda;
                let is_needed = match marker {
                    0xe0 => data.starts_with(b"JFIF\0"),
                    0xe2 => data.starts_with(b"ICC_PROFILE\0"),
                    // It names the colour transform.
                    0xee => data.starts_with(b"Adobe"),
                    // Other application segments, and comments.
                    0xe1..=0xef | 0xfe => false,
                    _ => true,
                };
                if is_needed {
                    filter.keep(length);
                    continue;
                }
                let segment = data.strip_prefix(EXIF_PREFIX).and_then(orientation_only).map(|tiff| {
                    let length = (2 + EXIF_PREFIX.len() + tiff.len()) as u8;
                    [&[0xff, 0xe1, 0, length], EXIF_PREFIX, &tiff].concat()
                });
                filter.replace(length, &segment.unwrap_or_default());
            }
            [0..=0xfe, ..] if is_in_scan => {
                let length = rest.iter().position(|byte| *byte == 0xff).unwrap_or(rest.len());
                filter.keep(length);
            }
            _ => return filter.finish_damaged(),
        }
    }
}

/// Filters the chunks of a PNG file. A chunk has its length, its type, its data and a checksum.
fn clean_png(mut filter: Filter<'_>) -> Result<(), Unclean> {
    static CRC: crc::Crc<u32, crc::NoTable> = crc::Crc::<u32, crc::NoTable>::new(&crc::CRC_32_ISO_HDLC);
    const SIGNATURE_BYTES: usize = 8;
    filter.keep(SIGNATURE_BYTES);
    loop {
        let rest = filter.rest();
        let size = rest.first_chunk().map_or(usize::MAX, |size| u32::from_be_bytes(*size) as usize);
        let length = size.saturating_add(12);
        let Some(chunk) = rest.get(..length) else { return filter.finish_damaged() };
        match &chunk[4..8] {
            b"IEND" => return filter.finish(length),
            // `caBX` has the provenance data of C2PA. `exIf` and `zxIf` are drafts of `eXIf`.
            b"tEXt" | b"zTXt" | b"iTXt" | b"caBX" | b"exIf" | b"zxIf" => filter.replace(length, &[]),
            b"eXIf" => {
                let new = orientation_only(&chunk[8..]).map(|tiff| {
                    let typed = [&b"eXIf"[..], &tiff].concat();
                    [&(tiff.len() as u32).to_be_bytes()[..], &typed, &CRC.checksum(&typed).to_be_bytes()]
                        .concat()
                });
                filter.replace(length, &new.unwrap_or_default());
            }
            _ => filter.keep(length),
        }
    }
}

/// Filters the chunks of a WebP file (RFC 9649). A chunk has its type, its length, and data padded to an even size.
fn clean_webp(bytes: &mut Vec<u8>) -> Result<(), Unclean> {
    const HEADER_BYTES: usize = 12;
    const EXIF_FLAG: u8 = 0x08;
    const XMP_FLAG: u8 = 0x04;
    let chunk_length = |chunk: &[u8]| {
        let size = u32::from_le_bytes(*chunk.get(4..)?.first_chunk()?) as usize;
        size.checked_add(8 + size % 2)
    };
    // The whole file is a chunk, too.
    let end = chunk_length(bytes).unwrap_or(usize::MAX).max(HEADER_BYTES);
    let mut filter = Filter::new(bytes);
    let mut has_exif = false;
    filter.keep(HEADER_BYTES);
    while filter.read < end {
        let rest = filter.rest();
        let Some(chunk) = chunk_length(rest).and_then(|length| rest.get(..length)) else {
            return filter.finish_damaged();
        };
        let length = chunk.len();
        match &chunk[..4] {
            b"VP8 " | b"VP8L" | b"VP8X" | b"ALPH" | b"ANIM" | b"ANMF" | b"ICCP" => filter.keep(length),
            b"EXIF" => {
                let tiff = orientation_only(chunk[8..].strip_prefix(EXIF_PREFIX).unwrap_or(&chunk[8..]));
                let new = tiff.map(|tiff| [&b"EXIF"[..], &(tiff.len() as u32).to_le_bytes(), &tiff].concat());
                has_exif |= new.is_some();
                filter.replace(length, &new.unwrap_or_default());
            }
            _ => filter.replace(length, &[]),
        }
    }
    filter.finish(0)?;
    let size = bytes.len() as u32 - 8;
    bytes[4..8].copy_from_slice(&size.to_le_bytes());
    if let [b'V', b'P', b'8', b'X', _, _, _, _, flags, ..] = &mut bytes[HEADER_BYTES..] {
        *flags &= if has_exif { !XMP_FLAG } else { !(XMP_FLAG | EXIF_FLAG) };
    }
    Ok(())
}

/// Returns EXIF data that has only the orientation of `tiff`, or `None` if the picture is stored upright.
fn orientation_only(tiff: &[u8]) -> Option<[u8; 26]> {
    let orientation @ 2..=8 = tiff_value(tiff, ORIENTATION_TAG)? else { return None };
    // The header, and a directory with one entry of the type SHORT.
    let mut new = *b"MM\0*\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0\0\0\0\0\0\0\0";
    new[19] = orientation as u8;
    Some(new)
}

/// Returns the first 16 bits of a tag's value, if the first directory of `tiff` has that tag.
fn tiff_value(tiff: &[u8], tag: u16) -> Option<u16> {
    const ENTRY_BYTES: usize = 12;
    let is_big_endian = tiff.starts_with(b"MM");
    let short = |bytes: &[u8]| {
        let bytes = *bytes.first_chunk()?;
        Some(if is_big_endian { u16::from_be_bytes(bytes) } else { u16::from_le_bytes(bytes) })
    };
    let offset = *tiff.get(4..)?.first_chunk()?;
    let offset = if is_big_endian { u32::from_be_bytes(offset) } else { u32::from_le_bytes(offset) };
    let directory = tiff.get(offset as usize..)?;
    let count = short(directory)?.into();
    let entry = directory[2..]
        .as_chunks::<ENTRY_BYTES>()
        .0
        .iter()
        .take(count)
        .find(|entry| short(*entry) == Some(tag))?;
    short(&entry[8..])
}

/// Fails if bytes whose structure is unknown seem to contain metadata.
fn check_unparsed(bytes: &[u8]) -> Result<(), Unclean> {
    let marks: [&[u8]; 7] = [b"Exif", b"eXIf", b"EXIF", b"ns.adobe.com", b"Raw profile", b"8BIM", b"\xa9xyz"];
    if marks.iter().any(|mark| contains(bytes, mark)) { Err(Unclean::Damaged) } else { Ok(()) }
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window[0] == part[0] && window == part)
}

/// Goes through a file once, and moves the parts that stay to its front.
struct Filter<'a> {
    bytes: &'a mut Vec<u8>,
    /// Where the parts begin that are yet to be examined.
    read: usize,
    /// Where the result ends. It never passes `read`.
    written: usize,
}

impl<'a> Filter<'a> {
    fn new(bytes: &'a mut Vec<u8>) -> Self {
        Filter { bytes, read: 0, written: 0 }
    }

    fn rest(&self) -> &[u8] {
        &self.bytes[self.read..]
    }

    /// Keeps the next `length` bytes, or all that are left.
    fn keep(&mut self, length: usize) {
        let length = length.min(self.rest().len());
        self.bytes.copy_within(self.read..self.read + length, self.written);
        self.read += length;
        self.written += length;
    }

    /// Drops the next `length` bytes, which must exist, and puts `new` in their place if it fits.
    fn replace(&mut self, length: usize, new: &[u8]) {
        self.read += length;
        if let Some(place) = self.bytes[self.written..self.read].get_mut(..new.len()) {
            place.copy_from_slice(new);
            self.written += new.len();
        }
    }

    /// Keeps the next `length` bytes, and drops all behind them. Phones append further pictures and videos.
    fn finish(mut self, length: usize) -> Result<(), Unclean> {
        self.keep(length);
        self.bytes.truncate(self.written);
        Ok(())
    }

    /// Keeps the rest of a damaged file, unless it seems to contain metadata.
    fn finish_damaged(self) -> Result<(), Unclean> {
        check_unparsed(self.rest())?;
        self.finish(usize::MAX)
    }
}
