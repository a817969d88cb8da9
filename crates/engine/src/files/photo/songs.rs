//! Cleans the covers of songs, which can be anybody's photos, and the position that the sound of a video may have
//! brought along. The sound and the other tags stay as they are.

use std::ops::Range;

use data_encoding::BASE64;

use super::{
    clean_embedded,
    cursor::Cursor,
    exif, find_word,
    format::{ASF, Format},
    is_tag_kept,
};

/// Maximum size of Vorbis comments, which are copied to be read. It admits a cover of 1.5 MB.
const MAX_COMMENT_BYTES: usize = 2 * 1024 * 1024;

/// Cleans a file, and returns its length, which stays the same.
pub(super) fn clean(bytes: &mut [u8]) -> Option<usize> {
    // ID3 tags can precede a file of any format.
    let mut start = 0;
    while bytes[start..].starts_with(b"ID3") {
        start += clean_id3(&mut bytes[start..])?;
    }
    let song = &mut bytes[start..];
    match song {
        [b'f', b'L', b'a', b'C', ..] => clean_flac(song)?,
        [b'O', b'g', b'g', b'S', ..] => clean_ogg(song)?,
        [b'R', b'I', b'F', b'F', _, _, _, _, b'W', ..] => clean_chunks(song, Cursor::little)?,
        [b'F', b'O', b'R', b'M', ..] => clean_chunks(song, Cursor::big)?,
        _ if song.starts_with(ASF) => check_asf(song)?,
        _ if matches!(Format::of(song), Format::Song | Format::Ordinary | Format::Unknown) => {}
        _ => return None,
    }
    Some(bytes.len())
}

/// Cleans the pictures and positions in the ID3v2 tag at the start of `bytes`, and returns the tag's length.
fn clean_id3(bytes: &mut [u8]) -> Option<usize> {
    /// The flags of a tag whose frames are escaped, or follow a further header.
    const IS_TRANSFORMED: usize = 0xc0;
    let mut file = Cursor::new(3..bytes.len());
    let version = file.big(bytes, 2)? >> 8;
    let flags = file.big(bytes, 1)?;
    let size = without_high_bits(file.big(bytes, 4)?);
    let mut frames = Cursor::new(file.skip(size)?);
    if flags & IS_TRANSFORMED == 0 {
        while let Some(frame) = next_frame(bytes, &mut frames, version) {
            match &bytes[frame.name] {
                b"APIC" | b"PIC" if frame.is_transformed => return None,
                b"APIC" | b"PIC" => clean_id3_picture(&mut bytes[frame.content], version)?,
                b"TXXX" | b"TXX" => clear_id3_position(&mut bytes[frame.content]),
                _ => {}
            }
        }
    }
    // Frames that could not be read are harmless unless one is a picture.
    let picture: &[u8] = if version == 2 { b"PIC" } else { b"APIC" };
    let has_picture = bytes[frames.rest()].windows(picture.len()).any(|name| name == picture);
    (!has_picture).then_some(file.position())
}

/// A part of an ID3 tag.
struct Frame {
    name: Range<usize>,
    content: Range<usize>,
    /// Whether the content is compressed, encrypted or escaped.
    is_transformed: bool,
}

/// Reads the next frame. `frames` stays unchanged if it does not begin with a whole frame.
fn next_frame(bytes: &[u8], frames: &mut Cursor, version: usize) -> Option<Frame> {
    let mut fields = frames.clone();
    let width = if version == 2 { 3 } else { 4 };
    let name = fields.skip(width).filter(|name| bytes[name.clone()].iter().all(u8::is_ascii_alphanumeric))?;
    let size = fields.big(bytes, width)?;
    let is_transformed = version > 2 && fields.big(bytes, 2)? & 0xff != 0;
    let content = fields.skip(if version < 4 { size } else { without_high_bits(size) })?;
    *frames = fields;
    Some(Frame { name, content, is_transformed })
}

/// Decodes a size of ID3, which has seven bits in each of its four bytes.
fn without_high_bits(size: usize) -> usize {
    (0..4).map(|index| ((size >> (8 * index)) & 0x7f) << (7 * index)).sum()
}

/// The frame has the encoding of its description, the picture's format and purpose, that description, and the picture.
fn clean_id3_picture(frame: &mut [u8], version: usize) -> Option<()> {
    let (encoding, rest) = frame.split_first_mut()?;
    let format_bytes = if version == 2 { 3 } else { rest.iter().position(|byte| *byte == 0)? + 1 };
    let rest = rest.get_mut(format_bytes + 1..)?;
    let (_description, picture) = split_after_text(rest, *encoding)?;
    clean_cover(picture)
}

/// Empties a frame of a user's text if its name is that of a position. The frame has its encoding, that name, and the text.
fn clear_id3_position(frame: &mut [u8]) {
    if let Some((encoding, rest)) = frame.split_first_mut()
        && let Some((name, text)) = split_after_text(rest, *encoding)
    {
        // In UTF-16, each of these letters comes with a zero byte.
        let letters: Vec<u8> = name.iter().copied().filter(u8::is_ascii_alphabetic).collect();
        if !is_tag_kept(&letters, true) {
            text.fill(0);
        }
    }
}

/// Splits the bytes of an ID3 frame after the zero character that ends a text in this encoding.
fn split_after_text(bytes: &mut [u8], encoding: u8) -> Option<(&mut [u8], &mut [u8])> {
    let character_bytes = if matches!(encoding, 1 | 2) { 2 } else { 1 };
    let characters = bytes.chunks_exact(character_bytes).position(|one| one.iter().all(|byte| *byte == 0))?;
    Some(bytes.split_at_mut((characters + 1) * character_bytes))
}

/// A tag may also have the address of its cover, or nothing.
fn clean_cover(cover: &mut [u8]) -> Option<()> {
    if Format::of(cover) == Format::Ordinary { Some(()) } else { clean_embedded(cover) }
}

/// Cleans the ID3 tags among the chunks of a WAV or AIFF file. `number` reads in the file's byte order.
fn clean_chunks(bytes: &mut [u8], number: fn(&mut Cursor, &[u8], usize) -> Option<usize>) -> Option<()> {
    let mut rest = Cursor::new(12..bytes.len());
    // A recording may end within a chunk.
    while let Some(kind) = rest.code(bytes)
        && let Some(size) = number(&mut rest, bytes, 4)
        && let Some(content) = rest.skip(size)
    {
        if kind.eq_ignore_ascii_case(b"ID3 ") {
            clean_id3(&mut bytes[content])?;
        }
        rest.skip(size % 2);
    }
    Some(())
}

/// Cleans the pictures among the blocks with which a FLAC file begins (RFC 9639, section 8).
fn clean_flac(bytes: &mut [u8]) -> Option<()> {
    const IS_LAST: usize = 0x80;
    const COMMENTS: usize = 4;
    const PICTURE: usize = 6;
    let mut rest = Cursor::new(4..bytes.len());
    loop {
        let kind = rest.big(bytes, 1)?;
        let size = rest.big(bytes, 3)?;
        let block = &mut bytes[rest.skip(size)?];
        match kind & !IS_LAST {
            COMMENTS => clear_positions(block).and_then(|()| clean_comments(block))?,
            PICTURE => clean_cover(picture_of(block)?)?,
            _ => {}
        }
        if kind & IS_LAST != 0 {
            return Some(());
        }
    }
}

/// Returns the picture in a block of FLAC, which follows its purpose, format, description and dimensions.
fn picture_of(block: &mut [u8]) -> Option<&mut [u8]> {
    let mut fields = Cursor::new(4..block.len());
    for _ in 0..2 {
        let length = fields.big(block, 4)?;
        fields.skip(length)?;
    }
    fields.skip(20)?;
    Some(&mut block[fields.rest()])
}

/// Cleans the covers of an Ogg file (RFC 3533). Fails if it has other streams than sound.
fn clean_ogg(bytes: &mut [u8]) -> Option<()> {
    const BEGINS_STREAM: u8 = 2;
    const SOUND: [&[u8]; 5] = [b"\x01vorbis", b"OpusHead", b"\x7fFLAC", b"Speex   ", b"fishead\0"];
    // A cover spans many pages.
    let mut tags = Vec::new();
    let mut rest = Cursor::new(0..bytes.len());
    while let Some(page) = next_page(bytes, &mut rest) {
        let content = &bytes[page.content];
        if bytes[page.start + 5] & BEGINS_STREAM != 0 && !SOUND.iter().any(|codec| content.starts_with(codec))
        {
            return None;
        }
        if page.may_have_tags {
            tags.extend_from_slice(content);
        }
        if tags.len() > MAX_COMMENT_BYTES {
            return None;
        }
    }
    for header in [&b"\x03vorbis"[..], b"OpusTags"] {
        if let Some(at) = find_word(&tags, header) {
            clear_positions(&mut tags[at + header.len()..])?;
        }
    }
    clean_comments(&mut tags)?;
    // What follows the last whole page is unread, and so are the pictures of FLAC within Ogg.
    if exif::has_metadata(&tags) || bytes[rest.rest()].windows(4).skip(1).any(|mark| mark == b"OggS") {
        return None;
    }
    let mut cleaned = Cursor::new(0..tags.len());
    let mut rest = Cursor::new(0..bytes.len());
    while let Some(page) = next_page(bytes, &mut rest) {
        if page.may_have_tags {
            bytes[page.content.clone()].copy_from_slice(&tags[cleaned.skip(page.content.len())?]);
            update_checksum(&mut bytes[page.start..page.content.end]);
        }
    }
    Some(())
}

/// The position of a page in an Ogg file.
struct Page {
    start: usize,
    content: Range<usize>,
    /// Whether the page has the time 0, or none, as those before the sound have.
    may_have_tags: bool,
}

/// Reads the next page. `rest` stays unchanged if it does not begin with a whole page.
fn next_page(bytes: &[u8], rest: &mut Cursor) -> Option<Page> {
    let start = rest.position();
    let mut fields = rest.clone();
    let header = bytes.get(fields.skip(27)?).filter(|header| header.starts_with(b"OggS"))?;
    let sizes = fields.skip(header[26].into())?;
    let content = fields.skip(bytes[sizes].iter().map(|size| usize::from(*size)).sum())?;
    *rest = fields;
    Some(Page { start, content, may_have_tags: header[6..14] == [0; 8] || header[6..14] == [0xff; 8] })
}

fn update_checksum(page: &mut [u8]) {
    const PLACE: Range<usize> = 22..26;
    static CRC: crc::Crc<u32, crc::NoTable> = crc::Crc::<u32, crc::NoTable>::new(&crc::CRC_32_CKSUM);
    page[PLACE].fill(0);
    // Unlike cksum, Ogg does not invert the result.
    let checksum = !CRC.checksum(page);
    page[PLACE].copy_from_slice(&checksum.to_le_bytes());
}

/// Overwrites the positions in a list of Vorbis comments, which begins with the encoder's name and their number.
fn clear_positions(list: &mut [u8]) -> Option<()> {
    let mut rest = Cursor::new(0..list.len());
    let name_bytes = rest.little(list, 4)?;
    rest.skip(name_bytes)?;
    for _ in 0..rest.little(list, 4)? {
        let length = rest.little(list, 4)?;
        let comment = &mut list[rest.skip(length)?];
        if let Some(at) = comment.iter().position(|byte| *byte == b'=')
            && !is_tag_kept(&comment[..at], true)
        {
            comment[at + 1..].fill(b' ');
        }
    }
    Some(())
}

/// Cleans the covers among Vorbis comments. Each comment follows its length, and a cover is in base64.
fn clean_comments(comments: &mut [u8]) -> Option<()> {
    const BLOCK: &[u8] = b"METADATA_BLOCK_PICTURE=";
    for name in [BLOCK, b"COVERART="] {
        let mut rest = &mut *comments;
        while let Some(at) = find_word(rest, name) {
            let length = Cursor::new(at.checked_sub(4)?..at).little(rest, 4)?;
            let comment;
            (comment, rest) = rest[at..].split_at_mut_checked(length)?;
            let text = comment.get_mut(name.len()..).filter(|text| text.len() <= MAX_COMMENT_BYTES)?;
            let mut value = BASE64.decode(text).ok()?;
            clean_cover(if name == BLOCK { picture_of(&mut value)? } else { &mut value })?;
            if BASE64.encode_len(value.len()) != text.len() {
                return None;
            }
            BASE64.encode_mut(&value, text);
        }
    }
    Some(())
}

/// Fails if a Windows Media file has other streams than sound. Its header has an object for each stream.
fn check_asf(bytes: &[u8]) -> Option<()> {
    const STREAM: &[u8] = b"\x91\x07\xdc\xb7\xb7\xa9\xcf\x11";
    const SOUND: &[u8] = b"\x40\x9e\x69\xf8\x4d\x5b\xcf\x11";
    const TYPE_OFFSET: usize = 24;
    let header = bytes.get(..Cursor::new(16..bytes.len()).little(bytes, 8)?)?;
    let mut streams = header.windows(TYPE_OFFSET + SOUND.len()).filter(|object| object.starts_with(STREAM));
    streams.all(|object| object.ends_with(SOUND)).then_some(())
}
