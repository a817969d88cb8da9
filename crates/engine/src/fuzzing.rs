//! The fuzz targets of this crate.

pub use crate::{
    blobs::fuzzing as blobs, direct::fuzzing as direct, leaves::fuzzing as leaves,
    pairing::fuzzing as pairing, requests::fuzzing as requests, transfers::fuzzing as transfers,
};
