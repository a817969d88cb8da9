//! Asks the caller for the files that the cache lacks, and stores them there.

use std::{collections::BTreeSet, io};

use miniz_oxide::inflate::decompress_to_vec_with_limit;

use crate::{
    cache::Cache,
    wire::{self, FileEntry, FrameReader, FrameWriter, Job, Kind, PIECE_BYTES},
};

pub(crate) struct Download<'a> {
    reader: &'a mut FrameReader,
    writer: &'a FrameWriter,
    has_asked: bool,
    /// The size of all files wanted so far, whose copies need space on the disk too.
    copied_bytes: u64,
}

impl<'a> Download<'a> {
    pub(crate) fn new(reader: &'a mut FrameReader, writer: &'a FrameWriter) -> Self {
        Download { reader, writer, has_asked: false, copied_bytes: 0 }
    }

    /// Brings files into the cache. `wanted` has an element for each entry that a request of this `kind` refers to.
    pub(crate) fn fetch(
        &mut self,
        cache: &mut Cache,
        kind: Kind,
        wanted: &[Option<&FileEntry>],
    ) -> io::Result<()> {
        let mut seen = BTreeSet::new();
        let mut missing = Vec::new();
        let mut flags = Vec::new();
        for file in wanted {
            self.copied_bytes = self.copied_bytes.saturating_add(file.map_or(0, |file| file.size));
            let file = file.filter(|file| seen.insert(&file.hash) && !cache.has(file));
            flags.push(u8::from(file.is_some()));
            missing.extend(file);
        }
        cache.make_room(
            missing.iter().fold(0, |sum: u64, file| sum.saturating_add(file.size)),
            self.copied_bytes,
        )?;
        if missing.is_empty() {
            return Ok(());
        }
        self.has_asked = true;
        self.writer.send(Kind::Abilities, &[])?;
        self.writer.send(kind, &flags)?;
        for file in missing {
            cache.add(file, &mut |write| match self.reader.next_frame()? {
                (Kind::FileData, piece) => write(piece),
                (Kind::Compressed, piece) => {
                    write(&decompress_to_vec_with_limit(piece, PIECE_BYTES).map_err(|_| wire::violation())?)
                }
                _ => Err(wire::violation()),
            })?;
        }
        Ok(())
    }

    /// Waits until the caller of an upload lets the job start. Much of an upload can be in buffers, so the caller
    /// could not otherwise tell, after a failure, whether the program has run.
    pub(crate) fn confirm(self, job: &Job) -> io::Result<()> {
        if !self.has_asked || !job.can_confirm {
            return Ok(());
        }
        self.writer.send(Kind::Received, &[])?;
        if self.reader.next_frame()?.0 == Kind::Confirmed { Ok(()) } else { Err(wire::violation()) }
    }
}
