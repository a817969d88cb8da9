//! Reads the fields of a file one after the other.

use std::ops::Range;

/// The part of a file that is yet to be read. It does not borrow the file, which may be changed between two reads.
#[derive(Clone)]
pub(super) struct Cursor(Range<usize>);

impl Cursor {
    pub(super) fn new(range: Range<usize>) -> Self {
        Cursor(range)
    }

    pub(super) fn rest(&self) -> Range<usize> {
        self.0.clone()
    }

    pub(super) fn position(&self) -> usize {
        self.0.start
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Passes over `length` bytes, and returns where they are.
    pub(super) fn skip(&mut self, length: usize) -> Option<Range<usize>> {
        let start = self.0.start;
        self.0.start = start.checked_add(length).filter(|end| *end <= self.0.end)?;
        Some(start..self.0.start)
    }

    /// Reads a code of four characters.
    pub(super) fn code(&mut self, bytes: &[u8]) -> Option<[u8; 4]> {
        bytes.get(self.skip(4)?)?.try_into().ok()
    }

    /// Reads a big-endian number of `length` bytes.
    pub(super) fn big(&mut self, bytes: &[u8], length: usize) -> Option<usize> {
        bytes.get(self.skip(length)?)?.iter().try_fold(0, append_byte)
    }

    /// Reads a little-endian number of `length` bytes.
    pub(super) fn little(&mut self, bytes: &[u8], length: usize) -> Option<usize> {
        bytes.get(self.skip(length)?)?.iter().rev().try_fold(0, append_byte)
    }
}

/// Shifts a byte into the low end of a number, unless that overflows.
pub(super) fn append_byte(number: usize, byte: &u8) -> Option<usize> {
    Some(number.checked_mul(256)? + usize::from(*byte))
}
