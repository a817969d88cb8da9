//! The fuzz targets of this crate.

pub use crate::{
    endpoint::fuzzing as endpoint, forwards::fuzzing as forwards, proxy::fuzzing as proxy,
    session::fuzzing as session,
};
