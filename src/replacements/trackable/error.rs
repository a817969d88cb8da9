//! Errors and their kinds.

use std::fmt;

use crate::{Location, Trackable};

/// A type that names kinds of errors.
pub trait ErrorKind: fmt::Debug {}

/// Makes an error of a kind. Causes are not kept.
pub trait ErrorKindExt: ErrorKind + Sized {
    fn error(self) -> TrackableError<Self> {
        TrackableError(self)
    }

    fn cause<E>(self, _cause: E) -> TrackableError<Self> {
        self.error()
    }

    fn takes_over<E>(self, _other: E) -> TrackableError<Self> {
        self.error()
    }
}

impl<K: ErrorKind> ErrorKindExt for K {}

/// An error without a kind. `bytecodec` only converts from it.
pub struct Failure;

/// An error of the kind `K`.
#[derive(Clone, Debug)]
pub struct TrackableError<K>(K);

impl<K> TrackableError<K> {
    pub fn kind(&self) -> &K {
        &self.0
    }
}

impl<K: ErrorKind> From<K> for TrackableError<K> {
    fn from(kind: K) -> Self {
        kind.error()
    }
}

impl<K: ErrorKind> fmt::Display for TrackableError<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<K: ErrorKind> std::error::Error for TrackableError<K> {}

impl<K> Trackable for TrackableError<K> {
    type Event = Location;
}
