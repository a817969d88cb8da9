//! Keeps the items of a HEIC or AVIF photo that are pictures (ISO/IEC 23008-12), and empties the others.

use std::ops::Range;

use super::{after_version, child, next_box, next_of_kind};
use crate::files::photo::{cursor::Cursor, exif, frames::Codec, kept::Kept};

/// Maximum number of items. It bounds the work, and a photo of 200 megapixels has fewer than 1,000 tiles.
const MAX_ITEMS: usize = 4096;

const EMPTY_XMP: &[u8] = b"<x:xmpmeta xmlns:x=\"adobe:ns:meta/\"/>";

/// An entry of the box `iinf`.
struct Item {
    id: usize,
    kind: [u8; 4],
}

/// An entry of the box `iloc`.
struct Location {
    id: usize,
    /// `None` if the item is empty, in several pieces, or in another file.
    place: Option<Range<usize>>,
}

/// `meta` has the children of the box of that name.
pub(super) fn clean(bytes: &mut [u8], meta: Range<usize>, kept: &mut Kept) -> Option<()> {
    let hevc = hevc_of(bytes, meta.clone())?;
    let locations = locations(bytes, meta.clone())?;
    for item in items(bytes, child(bytes, meta, b"iinf")?)? {
        let location = locations.iter().find(|location| location.id == item.id);
        let place = location.and_then(|location| location.place.clone());
        let codec = match &item.kind {
            b"hvc1" => hevc,
            b"av01" => Codec::Av1,
            b"jpeg" => Codec::Stills,
            // How other items are combined.
            b"grid" | b"iovl" | b"tmap" => Codec::Plain,
            b"iden" => continue,
            b"Exif" | b"mime" | b"uri " => {
                // What is not kept is erased anyway, but readers complain about an item of zeros.
                if let Some(place) = place.filter(|place| kept.is_in_area(place)) {
                    empty(&mut bytes[place.clone()], &item.kind);
                    kept.add(place)?;
                }
                continue;
            }
            _ => return None,
        };
        kept.add(place.clone()?)?;
        codec.clean(bytes.get_mut(place?)?)?;
    }
    Some(())
}

/// Overwrites an item of metadata with a valid one that has at most the orientation.
fn empty(item: &mut [u8], kind: &[u8; 4]) {
    let (new, padding) = match kind {
        b"Exif" => {
            // The item begins with the offset of the TIFF header.
            let offset = Cursor::new(0..item.len()).big(item, 4);
            let orientation = offset.and_then(|offset| exif::orientation(item[4..].get(offset..)?));
            let tiff = exif::with_orientation(orientation.unwrap_or(exif::UPRIGHT));
            ([&[0; 4][..], &tiff].concat(), 0)
        }
        b"mime" => (EMPTY_XMP.to_vec(), b' '),
        _ => (Vec::new(), 0),
    };
    item.fill(padding);
    if let Some(start) = item.get_mut(..new.len()) {
        start.copy_from_slice(&new);
    }
}

/// Cleans the configurations of H.265 among the properties, and returns the codec of such items.
fn hevc_of(bytes: &mut [u8], meta: Range<usize>) -> Option<Codec> {
    let properties = child(bytes, meta, b"iprp").and_then(|all| child(bytes, all, b"ipco"));
    let mut rest = Cursor::new(properties.unwrap_or_default());
    let mut codec = Codec::Plain;
    while let Some(configuration) = next_of_kind(bytes, &mut rest, b"hvcC") {
        codec = Codec::hevc(&mut bytes[configuration.content])?;
    }
    Some(codec)
}

/// `list` is the content of the box `iinf`.
fn items(bytes: &[u8], list: Range<usize>) -> Option<Vec<Item>> {
    let count_bytes = if *bytes[list.clone()].first()? == 0 { 2 } else { 4 };
    let mut rest = Cursor::new(after_version(&list));
    rest.skip(count_bytes)?;
    let mut items = Vec::new();
    while !rest.is_empty() {
        let mut entry = Cursor::new(next_box(bytes, &mut rest)?.content);
        let version @ 2.. = entry.big(bytes, 4)? >> 24 else { return None };
        let id = entry.big(bytes, if version == 2 { 2 } else { 4 })?;
        // The index of the item's protection.
        entry.skip(2)?;
        items.push(Item { id, kind: entry.code(bytes)? });
        if items.len() > MAX_ITEMS {
            return None;
        }
    }
    Some(items)
}

/// Reads the box `iloc`.
fn locations(bytes: &[u8], meta: Range<usize>) -> Option<Vec<Location>> {
    let own_data = child(bytes, meta.clone(), b"idat");
    let mut table = Cursor::new(child(bytes, meta, b"iloc")?);
    let version = table.big(bytes, 4)? >> 24;
    let sizes = table.big(bytes, 2)?;
    let [offset_bytes, length_bytes, base_bytes, index_bytes] =
        [12, 8, 4, 0].map(|shift| (sizes >> shift) & 15);
    let index_bytes = if version == 0 { 0 } else { index_bytes };
    let id_bytes = if version < 2 { 2 } else { 4 };
    let mut locations = Vec::new();
    for _ in 0..table.big(bytes, id_bytes).filter(|count| *count <= MAX_ITEMS)? {
        let id = table.big(bytes, id_bytes)?;
        let method = if version == 0 { 0 } else { table.big(bytes, 2)? & 15 };
        let is_in_this_file = table.big(bytes, 2)? == 0;
        let base = table.big(bytes, base_bytes)?;
        let count = table.big(bytes, 2)?;
        let mut pieces = Cursor::new(table.skip(count * (index_bytes + offset_bytes + length_bytes))?);
        let origin = match method {
            0 => Some(0),
            1 => own_data.as_ref().map(|data| data.start),
            _ => None,
        };
        let mut place = None;
        if let Some(origin) = origin
            && is_in_this_file
            && count == 1
        {
            pieces.skip(index_bytes)?;
            let start = pieces.big(bytes, offset_bytes)?.checked_add(base)?.checked_add(origin)?;
            place = Some(start..start.checked_add(pieces.big(bytes, length_bytes)?)?);
        }
        locations.push(Location { id, place: place.filter(|place| !place.is_empty()) });
    }
    Some(locations)
}
