//! Replaces the database in a build without the feature `history`. Opening always fails, so no value of
//! [`Database`] exists.

use std::{
    io,
    path::{Path, PathBuf},
};

use warren_base::faults::FaultList;
use warren_model::{DiskKeep, Mask, Room, Timestamp, dating::Steady};

use crate::{
    query::{Found, Query},
    record::{ExpiryContext, Extent, Identify, Import, Opened, Trace, Write},
    sieve::{Codec, Sieve},
};

pub enum Database {}

impl Database {
    pub(crate) fn open(
        _: &Path,
        _: DiskKeep,
        _: Timestamp,
        _: &mut dyn FnMut(&Room, &[u8]) -> Import,
        _: &FaultList,
    ) -> io::Result<(Database, Opened)> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(crate) fn write(&mut self, _: &Room, _: Vec<Write>) -> io::Result<()> {
        match *self {}
    }

    pub(crate) fn transaction_bytes(&self) -> usize {
        match *self {}
    }

    pub fn max_retained_bytes(&self) -> u64 {
        match *self {}
    }

    pub(crate) fn look_for_space(&mut self) {
        match *self {}
    }

    pub(crate) fn queue_space(&mut self, _: bool) -> Option<u64> {
        match *self {}
    }

    pub(crate) fn set_jobs_dir(&mut self, _: Option<PathBuf>) {
        match *self {}
    }

    pub(crate) fn can_rebuild(_: &Path) -> bool {
        false
    }

    pub(crate) fn rebuild(_: &Path, _: Option<Identify<'_>>, _: &FaultList) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(crate) fn is_damaged(&self) -> bool {
        match *self {}
    }

    pub(crate) fn is_detached(&self) -> bool {
        match *self {}
    }

    pub(crate) fn close(self) -> Trace {
        match self {}
    }

    pub(crate) fn resume(&mut self, _: Trace) -> bool {
        match *self {}
    }

    pub(crate) fn is_commit_due(&self) -> bool {
        match *self {}
    }

    pub(crate) fn commit(&mut self, _: Steady) -> io::Result<()> {
        match *self {}
    }

    pub(crate) fn index(&mut self, _: &Room, _: &dyn Codec) -> io::Result<bool> {
        match *self {}
    }

    pub(crate) fn search_for_losses(&mut self, _: &Room) -> io::Result<()> {
        match *self {}
    }

    pub(crate) fn set_mask(&mut self, _: &Room, _: Option<Mask>) {
        match *self {}
    }

    pub(crate) fn mask_stored_rows(&mut self, _: &Room, _: Mask) -> io::Result<bool> {
        match *self {}
    }

    pub(crate) fn sieved_query(&mut self, _: &Room, _: &Query, _: Option<&Sieve>) -> io::Result<Found> {
        match *self {}
    }

    pub(crate) fn tidy(&mut self, _: &ExpiryContext) -> io::Result<bool> {
        match *self {}
    }

    pub(crate) fn extents(&self) -> Vec<(Room, Extent)> {
        match *self {}
    }
}

pub fn is_sound(_: &Path) -> bool {
    true
}

pub fn check_keep(_: &Path, _: DiskKeep, _: Timestamp) -> Option<String> {
    None
}
