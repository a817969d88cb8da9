//! Reads the rows of a damaged database page by page, for a rebuild. SQLite itself reaches no row below a
//! damaged inner page, and none at all if the header is damaged. `secure_delete` wipes freed pages, so each
//! row that is found is a current one.
//!
//! <https://sqlite.org/fileformat2.html> describes the pages in section 1.6, and the records in 2.1.

use std::{collections::HashMap, fs::File, io, os::unix::fs::FileExt};

use rusqlite::types::Value;

use super::{failure::Result, wal};

/// Maximum number of unreadable pages that a rebuild skips: a few erase blocks of flash. With more, the disk
/// counts as failed.
const UNREADABLE_PAGES: usize = 1024;

/// Maximum bytes of a row. One that claims more is damaged. The largest valid rows have a message or the
/// state of a room.
const ROW_BYTES: u64 = 256 * 1024;

/// The type of an inner page of an index. This and the next two are the types of pages that have records. A
/// table without row IDs has the pages of an index.
const INDEX_INNER: u8 = 2;
const INDEX_LEAF: u8 = 10;
const TABLE_LEAF: u8 = 13;

/// A reader of the pages in the main file and the write-ahead log.
pub(super) struct Pages<'a> {
    main: &'a File,
    wal: Option<&'a File>,
    /// The pages that the write-ahead log has, with their offsets there.
    wal_offsets: HashMap<u32, u64>,
    page_bytes: usize,
    /// The number of pages in the database.
    page_count: u32,
    /// The number of reads that have failed.
    read_errors: usize,
}

impl<'a> Pages<'a> {
    pub(super) fn new(main: &'a File, wal: Option<&'a File>, page_bytes: u64) -> io::Result<Self> {
        let (wal_offsets, page_count) =
            wal.map(|wal| wal::pages(wal, page_bytes as usize)).unwrap_or_default();
        let page_count = page_count.unwrap_or(main.metadata()?.len().div_ceil(page_bytes) as u32);
        Ok(Pages { main, wal, wal_offsets, page_bytes: page_bytes as usize, page_count, read_errors: 0 })
    }

    /// Calls `visit` for the records of all tables and indexes. The row ID is filled in for the column that
    /// is its alias.
    pub(super) fn each_row(mut self, visit: &mut dyn FnMut(&[Value]) -> Result<()>) -> Result<()> {
        // The first page has only the schema.
        for number in 2..=self.page_count {
            let page = self.read(number);
            // A page begins with its type, and bytes 3 and 4 count its cells (records). After the header
            // comes a 2-byte offset for each cell. Pages of other types are skipped, as if all were header.
            let header_bytes = match page[0] {
                INDEX_INNER => 12,
                INDEX_LEAF | TABLE_LEAF => 8,
                _ => page.len(),
            };
            let cell_count = read_big_endian(&page[3..5]) as usize;
            for cell_offset in page[header_bytes..].as_chunks::<2>().0.iter().take(cell_count) {
                let Some(cell) = page.get(read_big_endian(cell_offset) as usize..) else { continue };
                if let Some(row) = self.row(page[0], cell) {
                    visit(&row)?;
                }
            }
            if self.read_errors > UNREADABLE_PAGES {
                return Err(io::Error::from(rustix::io::Errno::IO).into());
            }
        }
        Ok(())
    }

    /// Reads a page. Bytes that cannot be read are zero.
    fn read(&mut self, number: u32) -> Vec<u8> {
        let mut page = vec![0; self.page_bytes];
        let result = match self.wal.zip(self.wal_offsets.get(&number)) {
            Some((wal, offset)) => wal.read_exact_at(&mut page, *offset),
            None => {
                self.main.read_exact_at(&mut page, u64::from(number.wrapping_sub(1)) * self.page_bytes as u64)
            }
        };
        if result.is_err_and(|e| e.kind() != io::ErrorKind::UnexpectedEof) {
            self.read_errors += 1;
        }
        page
    }

    /// Decodes the record in a cell of a page of the type `kind`, and follows its overflow pages. Returns
    /// `None` if it is malformed.
    fn row(&mut self, kind: u8, cell: &[u8]) -> Option<Vec<Value>> {
        // A cell of an inner page begins with the 4-byte number of a child page.
        let mut cell = if kind == INDEX_INNER { cell.get(4..)? } else { cell };
        let page = self.page_bytes;
        let size = varint(&mut cell).filter(|size| *size <= ROW_BYTES)? as usize;
        let id = if kind == TABLE_LEAF { Some(varint(&mut cell)? as i64) } else { None };
        // These formulas from section 1.6 give the part of the record that is in the cell itself.
        let max_local = if kind == TABLE_LEAF { page - 35 } else { (page - 12) * 64 / 255 - 23 };
        let min_local = (page - 12) * 32 / 255 - 23;
        let local_bytes = if size <= max_local { size } else { min_local + (size - min_local) % (page - 4) };
        let local_bytes = if local_bytes <= max_local { local_bytes } else { min_local };
        let mut record = cell.split_off(..local_bytes)?.to_vec();
        // The cell ends with the number of the first overflow page, and each such page begins with the number
        // of the next one.
        let mut next = cell.get(..4).map(read_big_endian);
        while record.len() < size {
            let overflow = self.read(next.filter(|next| *next > 0)? as u32);
            record.extend(overflow[4..].iter().take(size - record.len()));
            next = Some(read_big_endian(&overflow[..4]));
        }
        let mut row = decode_columns(&record)?;
        if let Some(id) = id
            && let Some(first @ Value::Null) = row.first_mut()
        {
            *first = Value::Integer(id);
        }
        Some(row)
    }
}

/// Decodes the columns of a record. Returns `None` for text and floating-point values, which the history does
/// not use.
fn decode_columns(record: &[u8]) -> Option<Vec<Value>> {
    // A record has a header, which is its own size and the type of each column, and then the values.
    let header_bytes = varint(&mut &*record)? as usize;
    let (mut types, mut body) = record.split_at_checked(header_bytes)?;
    // Skip the size.
    varint(&mut types)?;
    let mut row = Vec::new();
    // The serial types of section 2.1: 1 to 6 are signed integers of several widths, 8 and 9 are the
    // constants 0 and 1, and an even type from 12 on is a blob of `(kind - 12) / 2` bytes.
    while let Some(kind) = varint(&mut types) {
        row.push(match kind {
            0 => Value::Null,
            1..=6 => {
                let bytes = body.split_off(..[1, 2, 3, 4, 6, 8][kind as usize - 1])?;
                // Shifting left and back extends the sign.
                let unused = 64 - 8 * bytes.len();
                Value::Integer((read_big_endian(bytes) << unused).cast_signed() >> unused)
            }
            8 | 9 => Value::Integer(kind as i64 - 8),
            12.. if kind % 2 == 0 => Value::Blob(body.split_off(..((kind - 12) / 2) as usize)?.into()),
            _ => return None,
        });
    }
    Some(row)
}

/// Reads a varint of SQLite. Unlike those of protobuf, it is big-endian, and its ninth byte has 8 bits.
fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for _ in 0..8 {
        let byte = bytes.split_off_first()?;
        number = number << 7 | u64::from(byte & 0x7f);
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    Some(number << 8 | u64::from(*bytes.split_off_first()?))
}

/// Reads bytes as a big-endian number.
pub(super) fn read_big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}
