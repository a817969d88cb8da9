//! The fuzz targets of this crate.

pub use crate::meeting::peer_record::fuzzing as peer_record;
