//! Cleans TIFF pictures, such as scans.
//!
//! Each page has a directory of tags, which point at their values and at the pixels. Most raw photos are TIFF
//! files too, but need their maker's tags to be developed. So a file with an unknown tag is refused.

use std::{iter::StepBy, ops::Range};

use super::{cursor::Cursor, kept::Kept};

/// Size of the byte order, the magic number, and the offset of the first directory.
const HEADER_BYTES: usize = 8;

/// Size of a tag, its type, its count, and its value or the offset of that.
const ENTRY_BYTES: usize = 12;

/// The byte order of a TIFF file or of EXIF data.
#[derive(Clone, Copy)]
pub(super) enum Order {
    Big,
    Little,
}

impl Order {
    pub(super) fn of(tiff: &[u8]) -> Self {
        if tiff.starts_with(b"MM") { Order::Big } else { Order::Little }
    }

    pub(super) fn number(self, tiff: &[u8], at: usize, length: usize) -> Option<usize> {
        let mut cursor = Cursor::new(at..tiff.len());
        match self {
            Order::Big => cursor.big(tiff, length),
            Order::Little => cursor.little(tiff, length),
        }
    }

    /// Lists the offsets of the entries of the directory at `at`.
    pub(super) fn directory(self, tiff: &[u8], at: usize) -> Option<StepBy<Range<usize>>> {
        let count = self.number(tiff, at, 2)?;
        Some((at + 2..at + 2 + count * ENTRY_BYTES).step_by(ENTRY_BYTES))
    }
}

/// The numbers of a tag.
struct Values {
    place: Range<usize>,
    /// Size of each number.
    width: usize,
}

pub(super) fn clean(bytes: &mut [u8]) -> Option<usize> {
    let order = Order::of(bytes);
    let mut kept = Kept::new(bytes.len());
    kept.add_area(HEADER_BYTES..bytes.len())?;
    let mut directory = order.number(bytes, 4, 4)?;
    // The budget of `kept` ends a loop of directories.
    loop {
        directory = clean_directory(bytes, order, directory, &mut kept)?;
        if directory == 0 {
            return kept.erase_rest(bytes).map(|()| bytes.len());
        }
    }
}

/// Removes the metadata from a directory, and keeps its pixels. Returns the offset of the next directory.
fn clean_directory(bytes: &mut [u8], order: Order, start: usize, kept: &mut Kept) -> Option<usize> {
    let entries = order.directory(bytes, start)?;
    let end = start + 2 + entries.len() * ENTRY_BYTES;
    let next = order.number(bytes, end, 4)?;
    let mut offsets = None;
    let mut lengths = None;
    let mut count = 0_u16;
    let mut written = start + 2;
    for entry in entries {
        let values = values(bytes, order, entry)?;
        match order.number(bytes, entry, 2)? {
            // Names, dates, XMP, IPTC, Photoshop's resources, EXIF, GPS, GeoTIFF and the notes of Windows.
            269..=272 | 285 | 305 | 306 | 315 | 316 | 700 | 33432 | 33723 | 34377 | 34665 | 34853 => continue,
            33550 | 33922 | 34264 | 34735..=34737 | 18246 | 18249 | 40091..=40095 => continue,
            // The compression. Strips of JPEG could have their own metadata.
            259 => match order.number(bytes, values.place.start, values.width)? {
                1..=5 | 8 | 32773 | 32946 => {}
                _ => return None,
            },
            273 | 324 => offsets = Some(values.read(bytes, order)?),
            279 | 325 => lengths = Some(values.read(bytes, order)?),
            // The layout of the pixels, and their colours.
            254..=297 | 301 | 317..=323 | 332 | 338..=341 | 529..=532 | 34675 => {}
            _ => return None,
        }
        if values.place.start != entry + 8 {
            kept.add(values.place)?;
        }
        bytes.copy_within(entry..entry + ENTRY_BYTES, written);
        written += ENTRY_BYTES;
        count += 1;
    }
    for (offset, length) in offsets?.into_iter().zip(lengths?) {
        kept.add(offset..offset.checked_add(length)?)?;
    }
    bytes.copy_within(end..end + 4, written);
    bytes[written + 4..end + 4].fill(0);
    bytes[start..start + 2].copy_from_slice(&match order {
        Order::Big => count.to_be_bytes(),
        Order::Little => count.to_le_bytes(),
    });
    kept.add(start..end + 4)?;
    Some(next)
}

fn values(bytes: &[u8], order: Order, entry: usize) -> Option<Values> {
    let width: usize = match order.number(bytes, entry + 2, 2)? {
        1 | 2 | 6 | 7 => 1,
        3 | 8 => 2,
        4 | 9 | 11 | 13 => 4,
        5 | 10 | 12 => 8,
        _ => return None,
    };
    let length = width.checked_mul(order.number(bytes, entry + 4, 4)?)?;
    let start = if length <= 4 { entry + 8 } else { order.number(bytes, entry + 8, 4)? };
    Some(Values { place: Cursor::new(start..bytes.len()).skip(length)?, width })
}

/// Maximum number of strips or tiles of a page. A strip for each row of the tallest scan stays below it.
const MAX_STRIPS: usize = 64 * 1024;

impl Values {
    fn read(&self, bytes: &[u8], order: Order) -> Option<Vec<usize>> {
        if self.place.len() / self.width > MAX_STRIPS {
            return None;
        }
        self.place.clone().step_by(self.width).map(|at| order.number(bytes, at, self.width)).collect()
    }
}
