//! Reads SQLite's write-ahead log, to find the commits that damage has cut off, and the pages that a rebuild
//! needs. SQLite treats the first bad frame as the end of the log, and reports nothing.
//!
//! <https://sqlite.org/fileformat2.html> describes the file. Its numbers are big-endian, of 4 bytes each.
//!
//! ```text
//! header = magic, version, page size, sequence, salt (2), checksum (2)
//! frame  = page number, database size in pages if it ends a commit or else 0, salt (2), checksum (2), page
//! ```
//! Each checksum continues the previous one. The salt changes when the log restarts, and outdated frames keep
//! the old salt.

use std::{collections::HashMap, fs::File, io, os::unix::fs::FileExt};

use super::limits;

/// Length of the header at the start of SQLite's write-ahead log.
const HEADER_BYTES: usize = 32;
/// Length of the header before each page in that log.
const FRAME_HEADER_BYTES: usize = 24;

/// The magic number of a log whose checksums read the data as little-endian.
const LITTLE_ENDIAN_MAGIC: u32 = 0x377f_0682;
/// The magic number of a log whose checksums read the data as big-endian.
const BIG_ENDIAN_MAGIC: u32 = 0x377f_0683;

/// Counts the commits that end after the first damage.
pub(super) fn lost_commits(wal: &File) -> usize {
    // A damaged header does not give the page size, so both sizes that warren uses are tried. The wrong size
    // finds no commit.
    [limits::PAGE_BYTES, limits::SMALL_PAGE_BYTES]
        .into_iter()
        .map(|page| scan(wal, page as usize, &mut |_, _| {}))
        .sum()
}

/// Returns the offset in the log of the latest committed version of each page, and the database's number of
/// pages at the last commit.
pub(super) fn pages(wal: &File, page_bytes: usize) -> (HashMap<u32, u64>, Option<u32>) {
    let mut pages = HashMap::new();
    let mut uncommitted = Vec::new();
    let mut page_count = None;
    scan(wal, page_bytes, &mut |[page_number, pages_after_commit], offset| {
        uncommitted.push((page_number, offset));
        let ends_commit = pages_after_commit != 0;
        if ends_commit {
            pages.extend(uncommitted.drain(..));
            page_count = Some(pages_after_commit);
        }
    });
    (pages, page_count)
}

/// Returns the salt in the header, or `None` if the log has no header.
pub(super) fn salt(wal: &File) -> Option<[u8; 8]> {
    let mut salt = [0; 8];
    wal.read_exact_at(&mut salt, 16).ok()?;
    Some(salt)
}

/// Writes zeros over all that follows the last intact frame.
pub(super) fn wipe_unused_frames(wal: &File, page_bytes: usize) -> io::Result<()> {
    let mut used_bytes = HEADER_BYTES as u64;
    scan(wal, page_bytes, &mut |_, offset| used_bytes = offset + page_bytes as u64);
    let length = wal.metadata()?.len();
    let zeros = vec![0; page_bytes];
    for offset in (used_bytes..length).step_by(page_bytes) {
        wal.write_all_at(&zeros[..(length - offset).min(page_bytes as u64) as usize], offset)?;
    }
    Ok(())
}

/// Reads all frames, and returns the number of commits after the first damage. For each frame before that
/// damage, `on_intact_frame` gets the frame's first two numbers and the offset of its page.
fn scan(wal: &File, page_bytes: usize, on_intact_frame: &mut dyn FnMut([u32; 2], u64)) -> usize {
    let mut header = [0; HEADER_BYTES];
    let mut frame = vec![0; FRAME_HEADER_BYTES + page_bytes];
    if wal.read_exact_at(&mut header, 0).is_err() {
        return 0;
    }
    let [magic, _] = two_numbers(&header);
    let [header_page_bytes, _] = two_numbers(&header[8..]);
    let mut previous_checksum = two_numbers(&header[24..]);
    let has_valid_header = [LITTLE_ENDIAN_MAGIC, BIG_ENDIAN_MAGIC].contains(&magic)
        && checksum([0; 2], &header[..24], magic == BIG_ENDIAN_MAGIC) == previous_checksum;
    if has_valid_header && header_page_bytes as usize != page_bytes {
        return 0;
    }
    let is_big_endian =
        if has_valid_header { magic == BIG_ENDIAN_MAGIC } else { cfg!(target_endian = "big") };
    let mut offset = HEADER_BYTES as u64;
    let mut is_intact_so_far = has_valid_header;
    let mut lost = 0;
    while wal.read_exact_at(&mut frame, offset).is_ok() {
        let has_current_salt = frame[8..16] == header[16..24];
        let stored_checksum = two_numbers(&frame[16..]);
        let [page_number, pages_after_commit] = two_numbers(&frame);
        // A frame's checksum continues the previous one over the frame's first two numbers, and then its
        // page.
        let has_valid_checksum = || {
            let after_numbers = checksum(previous_checksum, &frame[..8], is_big_endian);
            checksum(after_numbers, &frame[FRAME_HEADER_BYTES..], is_big_endian) == stored_checksum
        };
        if is_intact_so_far {
            is_intact_so_far = has_current_salt && has_valid_checksum();
            if is_intact_so_far {
                on_intact_frame([page_number, pages_after_commit], offset + FRAME_HEADER_BYTES as u64);
            }
        } else if pages_after_commit != 0 {
            // Without a header the salt is unknown, so any commit with a valid checksum counts.
            lost += usize::from(if has_valid_header { has_current_salt } else { has_valid_checksum() });
        }
        previous_checksum = stored_checksum;
        offset += frame.len() as u64;
    }
    lost
}

/// Continues the checksum of the write-ahead log over `bytes`, as SQLite computes it.
fn checksum([mut first, mut second]: [u32; 2], bytes: &[u8], is_big_endian: bool) -> [u32; 2] {
    for words in bytes.as_chunks::<8>().0 {
        let [one, other] =
            if is_big_endian { two_numbers(words) } else { two_numbers(words).map(u32::swap_bytes) };
        first = first.wrapping_add(one).wrapping_add(second);
        second = second.wrapping_add(other).wrapping_add(first);
    }
    [first, second]
}

/// Returns the first two big-endian numbers of `bytes`.
fn two_numbers(bytes: &[u8]) -> [u32; 2] {
    let both = bytes.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
    [(both >> 32) as u32, both as u32]
}
