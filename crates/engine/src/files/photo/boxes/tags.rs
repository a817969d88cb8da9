//! Filters the tags of a movie or a track, such as its title and its cover.

use std::ops::Range;

use super::{Found, after_version, child, erase, next_box, next_of_kind};
use crate::files::photo::{clean_embedded, cursor::Cursor, is_tag_kept};

/// Maximum number of named tags that can stay. A well-tagged song has fewer than 100.
const MAX_KEYS: usize = 1024;

/// Filters the children of a box `udta`, each of which is a tag or a list of tags.
pub(super) fn clean_user_data(bytes: &mut [u8], range: Range<usize>, is_song: bool) -> Option<()> {
    let mut rest = Cursor::new(range);
    while let Some(found) = next_box(bytes, &mut rest) {
        match &found.kind {
            b"meta" => clean_list(bytes, &found, is_song)?,
            // A cover is only read within a list.
            kind if kind != b"covr" && is_tag_kept(kind, is_song) => {}
            _ => erase(bytes, &found),
        }
    }
    bytes[rest.rest()].fill(0);
    Some(())
}

/// Filters a box `meta`, and erases it if none of a video's tags stays.
pub(super) fn clean_list(bytes: &mut [u8], meta: &Found, is_song: bool) -> Option<()> {
    // In QuickTime files this box has no version.
    let has_version = bytes[meta.content.clone()].starts_with(&[0; 4]);
    let children = if has_version { after_version(&meta.content) } else { meta.content.clone() };
    let mut keys = Vec::new();
    let mut has_tags = false;
    let mut rest = Cursor::new(children);
    while let Some(found) = next_box(bytes, &mut rest) {
        match &found.kind {
            b"hdlr" => {}
            b"keys" => keys = clean_keys(bytes, found.content, is_song)?,
            b"ilst" => has_tags |= clean_values(bytes, found.content, &keys, is_song)?,
            b"ID32" if is_song => {}
            _ => erase(bytes, &found),
        }
    }
    bytes[rest.rest()].fill(0);
    if !has_tags && !is_song {
        erase(bytes, meta);
    }
    Some(())
}

/// Returns for each name in a box `keys` whether its tag stays, and overwrites the other names.
fn clean_keys(bytes: &mut [u8], content: Range<usize>, is_song: bool) -> Option<Vec<bool>> {
    let mut rest = Cursor::new(content);
    rest.skip(8)?;
    let mut keys = Vec::new();
    while let Some(key) = next_box(bytes, &mut rest) {
        let name = &mut bytes[key.content];
        let is_kept = is_tag_kept(name.strip_prefix(b"com.apple.quicktime.").unwrap_or(name), is_song);
        if !is_kept {
            name.fill(b'-');
        }
        if keys.len() < MAX_KEYS {
            keys.push(is_kept);
        }
    }
    Some(keys)
}

/// Filters a box `ilst`, and returns whether a tag stays.
fn clean_values(bytes: &mut [u8], content: Range<usize>, keys: &[bool], is_song: bool) -> Option<bool> {
    let mut has_tags = false;
    let mut rest = Cursor::new(content);
    while let Some(tag) = next_box(bytes, &mut rest) {
        let is_kept = match &tag.kind {
            // The number of a key, from 1.
            [0, ..] => keys.get((u32::from_be_bytes(tag.kind) as usize).wrapping_sub(1)) == Some(&true),
            b"----" => child(bytes, tag.content.clone(), b"name")
                .is_some_and(|name| is_tag_kept(&bytes[after_version(&name)], is_song)),
            kind => is_tag_kept(kind, is_song),
        };
        if is_kept {
            clean_covers(bytes, &tag)?;
            has_tags = true;
        } else {
            erase(bytes, &tag);
        }
    }
    bytes[rest.rest()].fill(0);
    Some(has_tags)
}

/// Cleans the values of a tag that are pictures.
fn clean_covers(bytes: &mut [u8], tag: &Found) -> Option<()> {
    /// The types of values for GIF, JPEG, PNG and BMP.
    const PICTURES: [usize; 4] = [12, 13, 14, 27];
    let mut rest = Cursor::new(tag.content.clone());
    while let Some(value) = next_of_kind(bytes, &mut rest, b"data") {
        let mut fields = Cursor::new(value.content);
        let kind = fields.big(bytes, 4)?;
        fields.skip(4)?;
        if !fields.is_empty() && (tag.kind == *b"covr" || PICTURES.contains(&kind)) {
            clean_embedded(&mut bytes[fields.rest()])?;
        }
    }
    Some(())
}
