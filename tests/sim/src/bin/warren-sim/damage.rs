//! Damages pages of an SQLite database, as a worn SD card does. <https://sqlite.org/fileformat2.html> has the format.

use std::{fs, path::Path};

use fastrand::Rng;

/// The offset in the file's header of the page size, which has two bytes.
const PAGE_SIZE_OFFSET: usize = 16;

/// The first byte of a page with rows of a table.
const TABLE_LEAF: u8 = 13;

/// Overwrites random pages with zeros or noise, and returns their numbers from 0. A missing or empty file has none.
pub(crate) fn damage_pages(path: &Path, count: u32, hits_only_rows: bool, rng: &mut Rng) -> Vec<usize> {
    let mut bytes = fs::read(path).unwrap_or_default();
    let Some(&[high, low]) = bytes.get(PAGE_SIZE_OFFSET..PAGE_SIZE_OFFSET + 2) else { return Vec::new() };
    let page_bytes = usize::from(u16::from_be_bytes([high, low]));
    let mut numbers: Vec<_> = (0..bytes.len() / page_bytes).collect();
    numbers.retain(|number| !hits_only_rows || bytes[number * page_bytes] == TABLE_LEAF);
    rng.shuffle(&mut numbers);
    numbers.truncate(count as usize);
    for number in &numbers {
        let page = &mut bytes[number * page_bytes..][..page_bytes];
        if rng.bool() {
            page.fill(0);
        } else {
            rng.fill(page);
        }
    }
    fs::write(path, bytes).expect("the simulation can write its files");
    numbers
}
