//! The fuzz targets of this crate.

pub use crate::session::fuzzing as session;

pub use crate::proxy::fuzzing as proxy;

pub use crate::forwards::fuzzing as forwards;

pub use crate::endpoint::fuzzing as endpoint;
