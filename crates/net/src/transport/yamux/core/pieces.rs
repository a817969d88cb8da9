//! The receive buffer of a yamux stream: a byte queue that is stored in separately allocated pieces.
//!
//! Growing the queue copies no data, and each piece is freed as soon as it is read.

use std::collections::VecDeque;

use crate::transport::limits;

#[derive(Debug, Default)]
pub(super) struct Pieces {
    pieces: VecDeque<Vec<u8>>,
    /// The number of bytes of the first piece that are read already.
    read_offset: usize,
    /// The number of unread bytes.
    len: usize,
    /// The total capacity of the pieces. It is cached, because each read and write of any stream asks for it.
    memory: usize,
}

impl Pieces {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Returns the bytes of memory that the pieces take.
    pub(super) fn memory(&self) -> usize {
        self.memory
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        let free_bytes = self.pieces.back().map_or(0, |last| last.capacity() - last.len());
        let (first, rest) = bytes.split_at(bytes.len().min(free_bytes));
        if let Some(last) = self.pieces.back_mut() {
            last.extend_from_slice(first);
        }
        if !rest.is_empty() {
            // A new piece is as large as the unread data, up to a limit, so that many small frames need few
            // pieces.
            let mut piece = Vec::with_capacity(rest.len().max(self.len.min(limits::YAMUX_READ_BYTES)));
            piece.extend_from_slice(rest);
            self.memory += piece.capacity();
            self.pieces.push_back(piece);
        }
        self.len += bytes.len();
    }

    /// Moves the first bytes to `buf`, and returns how many.
    pub(super) fn read(&mut self, buf: &mut [u8]) -> usize {
        let mut filled = 0;
        while filled < buf.len()
            && let Some(piece) = self.pieces.front()
        {
            let unread = &piece[self.read_offset..];
            let count = unread.len().min(buf.len() - filled);
            buf[filled..filled + count].copy_from_slice(&unread[..count]);
            filled += count;
            self.read_offset += count;
            if self.read_offset == piece.len() {
                self.memory -= piece.capacity();
                self.read_offset = 0;
                self.pieces.pop_front();
            }
        }
        self.len -= filled;
        if self.len == 0 {
            *self = Pieces::default();
        }
        filled
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::limits::YAMUX_WINDOW;

    proptest! {
        #[test]
        fn what_was_pushed_is_read_and_takes_little_memory(
            steps in prop::collection::vec((0..=limits::YAMUX_READ_BYTES, 0..20_000_usize), 0..50),
        ) {
            let (mut pieces, mut all, mut read) = (Pieces::default(), Vec::new(), Vec::new());
            for (pushed, taken) in steps {
                let bytes: Vec<u8> = (0..pushed).map(|i| (all.len() + i) as u8).collect();
                pieces.push(&bytes);
                all.extend(bytes);
                let mut buf = vec![0; taken];
                let count = pieces.read(&mut buf);
                read.extend_from_slice(&buf[..count]);
                prop_assert!(count == taken || pieces.len() == 0);
                prop_assert_eq!(pieces.len(), all.len() - read.len());
                prop_assert!(pieces.memory() <= 2 * pieces.len() + 2 * limits::YAMUX_READ_BYTES);
                prop_assert!(pieces.len() > 0 || pieces.memory() == 0);
                prop_assert_eq!(pieces.memory(), pieces.pieces.iter().map(Vec::capacity).sum::<usize>());
            }
            let mut rest = vec![0; pieces.len()];
            pieces.read(&mut rest);
            read.extend(rest);
            prop_assert_eq!(read, all);
        }
    }

    /// A peer that sends frames of one byte gets no more memory than one that sends large ones.
    #[test]
    fn single_bytes_take_as_little_memory() {
        let mut pieces = Pieces::default();
        for count in 1..=YAMUX_WINDOW as usize {
            pieces.push(&[7]);
            assert!(pieces.memory() <= 2 * count, "{count}");
        }
        assert!(pieces.pieces.len() < 100, "{}", pieces.pieces.len());
    }
}
