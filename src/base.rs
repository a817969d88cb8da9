//! The lowest layer of the main crate: shared data types, node identities, logging and metrics.
//!
//! This layer depends on no other layer and opens no connections. The modules that the network crates also
//! need live in `warren-base`, and are re-exported here under the same names.

pub(crate) mod error_stream;
pub(crate) mod files;
pub(crate) mod limits;
pub(crate) mod logs;
pub(crate) mod signals;
pub(crate) mod spawn;
pub(crate) mod standard_streams;
