//! Filters the parts of JPEG, PNG, WebP and GIF pictures. Each function returns the picture's new length.
//!
//! What follows the end of a picture is dropped, since phones append further pictures, videos and notes.

use super::{cursor::Cursor, exif};

/// Filters a JPEG picture, or each picture of a video that is only a series of them.
pub(super) fn clean_jpeg(bytes: &mut [u8]) -> Option<usize> {
    let mut filter = Filter::new(bytes);
    loop {
        let has_appendix = filter_segments(&mut filter)?;
        let padding = filter.rest().iter().take_while(|byte| **byte == 0).count();
        filter.replace(padding, &[]);
        if has_appendix || !filter.rest().starts_with(b"\xff\xd8\xff") {
            return Some(filter.written);
        }
    }
}

/// Filters the segments of one JPEG picture (ITU T.81, annex B). Returns whether it announces that the following
/// pictures are its previews or maps (CIPA DC-007).
fn filter_segments(filter: &mut Filter<'_>) -> Option<bool> {
    filter.keep(2)?;
    let mut is_in_scan = false;
    let mut has_appendix = false;
    loop {
        let rest = filter.rest();
        match *rest {
            [0xff, 0xd9, ..] => return filter.keep(2).map(|()| has_appendix),
            [0xff, 0xff, ..] => filter.keep(1)?,
            // An escaped 0xff or a restart marker among the pixels.
            [0xff, 0 | 0xd0..=0xd7, ..] if is_in_scan => filter.keep(2)?,
            [0xff, marker, high, low, ..] => {
                let length = 2 + usize::from(u16::from_be_bytes([high, low]));
                let data = rest.get(4..length)?;
                is_in_scan = marker == 0xda;
                has_appendix |= marker == 0xe2 && data.starts_with(b"MPF\0");
                match marker {
                    // The frame, its tables and its scans.
                    0xc0..=0xcf | 0xda..=0xdf => filter.keep(length)?,
                    0xe2 if data.starts_with(b"ICC_PROFILE\0") => filter.keep(length)?,
                    // Application segments and comments.
                    0xe0..=0xef | 0xfe => {
                        let segment = needed_part(marker, data)
                            .map(|part| [&[0xff, marker, 0, 2 + part.len() as u8][..], &part].concat());
                        filter.replace(length, &segment.unwrap_or_default());
                    }
                    _ => return None,
                }
            }
            [0..=0xfe, ..] if is_in_scan => {
                let length = rest.iter().position(|byte| *byte == 0xff)?;
                filter.keep(length)?;
            }
            _ => return None,
        }
    }
}

/// Returns the part of an application segment or a comment that decides how the picture looks.
fn needed_part(marker: u8, data: &[u8]) -> Option<Vec<u8>> {
    match marker {
        // The shape of the pixels, and the size of a thumbnail.
        0xe0 if data.starts_with(b"JFIF\0") => Some([data.get(..12)?, &[0, 0]].concat()),
        // Which half of an interlaced frame this is.
        0xe0 if data.starts_with(b"AVI1") => Some(data[..data.len().min(14)].to_vec()),
        0xe1 if data.starts_with(exif::PREFIX) => {
            Some([exif::PREFIX, &exif::with_orientation(exif::orientation(data)?)].concat())
        }
        // The colour transform, and ffmpeg's note on the range of the colours.
        0xee if data.starts_with(b"Adobe") => Some(data.get(..12)?.to_vec()),
        0xfe if data == b"CS=ITU601\0" || is_encoder_version(data) => Some(data.to_vec()),
        _ => None,
    }
}

/// Whether a comment is only ffmpeg's version, as in many covers. Keeping it leaves such a song unchanged.
fn is_encoder_version(comment: &[u8]) -> bool {
    let is_number = |version: &[u8]| version.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'.' | 0));
    comment.len() <= b"Lavc00.000.000\0".len() && comment.strip_prefix(b"Lavc").is_some_and(is_number)
}

/// Filters the chunks of a PNG file. A chunk has its length, its type, its data and a checksum.
pub(super) fn clean_png(bytes: &mut [u8]) -> Option<usize> {
    static CRC: crc::Crc<u32, crc::NoTable> = crc::Crc::<u32, crc::NoTable>::new(&crc::CRC_32_ISO_HDLC);
    const SIGNATURE_BYTES: usize = 8;
    /// Pixels, animation and colours.
    const NEEDED: [&[u8]; 21] = [
        b"IHDR", b"PLTE", b"IDAT", b"tRNS", b"bKGD", b"pHYs", b"CgBI", b"acTL", b"fcTL", b"fdAT", b"cHRM",
        b"gAMA", b"iCCP", b"sBIT", b"sRGB", b"cICP", b"mDCV", b"mDCv", b"cLLI", b"cLLi", b"sTER",
    ];
    let mut filter = Filter::new(bytes);
    filter.keep(SIGNATURE_BYTES)?;
    loop {
        let rest = filter.rest();
        let length = (u32::from_be_bytes(*rest.first_chunk()?) as usize).checked_add(12)?;
        let chunk = rest.get(..length)?;
        match &chunk[4..8] {
            b"IEND" if length == 12 => return filter.keep(length).map(|()| filter.written),
            b"eXIf" => {
                let new = exif::orientation(&chunk[8..]).map(exif::with_orientation).map(|tiff| {
                    let typed = [&b"eXIf"[..], &tiff].concat();
                    [&(tiff.len() as u32).to_be_bytes()[..], &typed, &CRC.checksum(&typed).to_be_bytes()]
                        .concat()
                });
                filter.replace(length, &new.unwrap_or_default());
            }
            kind if NEEDED.contains(&kind) => filter.keep(length)?,
            // A capital letter marks a chunk without which the picture cannot be shown.
            [b'a'..=b'z', ..] => filter.replace(length, &[]),
            _ => return None,
        }
    }
}

/// Filters the chunks of a WebP file (RFC 9649).
pub(super) fn clean_webp(bytes: &mut [u8]) -> Option<usize> {
    const HEADER_BYTES: usize = 12;
    const FRAME_HEADER_BYTES: usize = 24;
    const EXIF_FLAG: u8 = 0x08;
    const XMP_FLAG: u8 = 0x04;
    // The whole file is a chunk, too.
    let end = first_chunk(bytes)?.len();
    let mut filter = Filter::new(&mut bytes[..end]);
    let mut has_exif = false;
    filter.keep(HEADER_BYTES)?;
    while !filter.rest().is_empty() {
        let chunk = first_chunk(filter.rest())?;
        let length = chunk.len();
        match &chunk[..4] {
            b"VP8 " | b"VP8L" | b"VP8X" | b"ALPH" | b"ANIM" | b"ICCP" => filter.keep(length)?,
            b"ANMF" => {
                check_only_pixels(chunk.get(FRAME_HEADER_BYTES..)?)?;
                filter.keep(length)?;
            }
            b"EXIF" => {
                let tiff = exif::orientation(&chunk[8..]).map(exif::with_orientation);
                let new = tiff.map(|tiff| [&b"EXIF"[..], &(tiff.len() as u32).to_le_bytes(), &tiff].concat());
                has_exif |= new.is_some();
                filter.replace(length, &new.unwrap_or_default());
            }
            _ => filter.replace(length, &[]),
        }
    }
    let length = filter.written;
    bytes[4..8].copy_from_slice(&(length as u32 - 8).to_le_bytes());
    if let [b'V', b'P', b'8', b'X', _, _, _, _, flags, ..] = &mut bytes[HEADER_BYTES..length] {
        *flags &= if has_exif { !XMP_FLAG } else { !(XMP_FLAG | EXIF_FLAG) };
    }
    Some(length)
}

/// Returns the first chunk of a WebP file: its type, its length, and data that is padded to an even size.
fn first_chunk(bytes: &[u8]) -> Option<&[u8]> {
    let size = Cursor::new(4..bytes.len()).little(bytes, 4)?;
    bytes.get(..size.checked_add(8 + size % 2)?)
}

/// Fails if the frame of an animated WebP has other chunks than those of its pixels.
fn check_only_pixels(mut chunks: &[u8]) -> Option<()> {
    while !chunks.is_empty() {
        let chunk = first_chunk(chunks)?;
        if !matches!(&chunk[..4], b"VP8 " | b"VP8L" | b"ALPH") {
            return None;
        }
        chunks = &chunks[chunk.len()..];
    }
    Some(())
}

/// Filters the blocks of a GIF file.
pub(super) fn clean_gif(bytes: &mut [u8]) -> Option<usize> {
    /// The extensions for the timing of a frame, for repeating, and for the colour profile.
    const NEEDED: [&[u8]; 4] =
        [b"\xf9\x04", b"\xff\x0bNETSCAPE2.0", b"\xff\x0bANIMEXTS1.0", b"\xff\x0bICCRGBG1012"];
    let palette_bytes = |flags: u8| if flags & 0x80 == 0 { 0 } else { 6_usize << (flags & 7) };
    let header_bytes = 13 + palette_bytes(*bytes.get(10)?);
    let mut filter = Filter::new(bytes);
    filter.keep(header_bytes)?;
    loop {
        let rest = filter.rest();
        match rest {
            [b';', ..] => return filter.keep(1).map(|()| filter.written),
            [b',', ..] => {
                let length = end_of_sub_blocks(rest, 11 + palette_bytes(*rest.get(9)?))?;
                filter.keep(length)?;
            }
            [b'!', extension @ ..] => {
                let length = end_of_sub_blocks(rest, 2)?;
                if NEEDED.iter().any(|needed| extension.starts_with(needed)) {
                    filter.keep(length)?;
                } else {
                    filter.replace(length, &[]);
                }
            }
            _ => return None,
        }
    }
}

/// Each sub-block of a GIF begins with its length, and an empty one ends the series.
fn end_of_sub_blocks(bytes: &[u8], mut at: usize) -> Option<usize> {
    loop {
        let length = usize::from(*bytes.get(at)?);
        at += 1 + length;
        if length == 0 {
            return Some(at);
        }
    }
}

/// Goes through a file once, and moves the parts that stay to its front.
struct Filter<'a> {
    bytes: &'a mut [u8],
    /// Where the parts begin that are yet to be examined.
    read: usize,
    /// Where the result ends. It never passes `read`.
    written: usize,
}

impl<'a> Filter<'a> {
    fn new(bytes: &'a mut [u8]) -> Self {
        Filter { bytes, read: 0, written: 0 }
    }

    fn rest(&self) -> &[u8] {
        &self.bytes[self.read..]
    }

    /// Keeps the next `length` bytes. Fails if the file ends before.
    fn keep(&mut self, length: usize) -> Option<()> {
        self.rest().get(..length)?;
        self.bytes.copy_within(self.read..self.read + length, self.written);
        self.read += length;
        self.written += length;
        Some(())
    }

    /// Drops the next `length` bytes, which must exist, and puts `new` in their place if it fits.
    fn replace(&mut self, length: usize, new: &[u8]) {
        self.read += length;
        if let Some(place) = self.bytes[self.written..self.read].get_mut(..new.len()) {
            place.copy_from_slice(new);
            self.written += new.len();
        }
    }
}
