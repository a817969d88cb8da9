//! A large value in the commands of a client whose lines cannot hold it.

use crate::base::model::{Data, Room, large::Large};

/// The client's own connection handles these, and the node never gets one.
#[derive(Clone, Debug)]
pub(crate) enum Part {
    /// Begin a value, in place of one that is not complete.
    Begin(Upload),
    /// Add bytes to it. The last ones publish it.
    Append(Vec<u8>),
    /// Return bytes of a value from an offset on. `pauses`: the client gets no events until it has read to the end.
    /// `may_fetch`: the node asks its peers for a value that it lacks.
    Read { room: Room, large: Box<Large>, offset: u64, pauses: bool, may_fetch: bool },
}

/// A value that has not all its bytes yet.
#[derive(Clone, Debug)]
pub(crate) struct Upload {
    pub(crate) room: Option<Room>,
    pub(crate) data: Data,
    pub(crate) media_type: String,
    pub(crate) name: String,
    pub(crate) is_queued: bool,
    pub(crate) is_impatient: bool,
    /// Bytes that it will have.
    pub(crate) size: usize,
}
