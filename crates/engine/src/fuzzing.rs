//! The fuzz targets of this crate.

pub use crate::transfers::fuzzing as transfers;

pub use crate::requests::fuzzing as requests;

pub use crate::pairing::fuzzing as pairing;

pub use crate::leaves::fuzzing as leaves;

pub use crate::direct::fuzzing as direct;

pub use crate::blobs::fuzzing as blobs;
