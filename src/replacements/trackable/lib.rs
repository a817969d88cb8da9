//! The part of `trackable` that `stun_codec` and `bytecodec` use, with errors that are only their kind.
//!
//! The original adds file, line and a formatted message to an error in each function that passes it on. warren counts a
//! malformed STUN message and never reads its error. The macros here check the same conditions and return the same
//! kinds; they do not evaluate messages.

pub use trackable_derive::TrackableError;

pub mod error;

/// An entry of a [`History`]. None exists.
pub enum Location {}

/// The places that an error has passed.
pub type History<Event> = [Event];

/// What the derive macro implements. No value has a history.
pub trait Trackable {
    type Event;

    fn history(&self) -> Option<&History<Self::Event>> {
        None
    }

    fn history_mut(&mut self) -> Option<&mut History<Self::Event>> {
        None
    }
}

/// Evaluates to its first argument.
#[macro_export]
macro_rules! track {
    ($target:expr $(, $message:expr)* $(; $($value:expr),+)? $(,)?) => {
        $target
    };
}

/// Evaluates to its argument.
#[macro_export]
macro_rules! track_err {
    ($target:expr) => {
        $target
    };
}

/// Returns an error of a kind from the calling function. Like the original, it does not panic.
#[macro_export]
macro_rules! track_panic {
    ($($kind:tt)+) => {
        return Err($crate::error::TrackableError::from($crate::track!($($kind)+)).into())
    };
}

/// Returns an error unless the condition holds.
#[macro_export]
macro_rules! track_assert {
    ($condition:expr, $($kind:tt)+) => {
        if !$condition {
            $crate::track_panic!($($kind)+)
        }
    };
}

/// Returns an error unless the values are equal.
#[macro_export]
macro_rules! track_assert_eq {
    ($left:expr, $right:expr, $($kind:tt)+) => {
        $crate::track_assert!($left == $right, $($kind)+)
    };
}

/// Returns an error if the values are equal.
#[macro_export]
macro_rules! track_assert_ne {
    ($left:expr, $right:expr, $($kind:tt)+) => {
        $crate::track_assert!($left != $right, $($kind)+)
    };
}

/// Evaluates to the value in an `Option`, or returns an error.
#[macro_export]
macro_rules! track_assert_some {
    ($option:expr, $($kind:tt)+) => {
        match $option {
            Some(value) => value,
            None => $crate::track_panic!($($kind)+),
        }
    };
}

#[cfg(test)]
mod tests {
    use crate::error::{ErrorKind, TrackableError};

    impl ErrorKind for &str {}

    fn check(number: Option<u8>) -> Result<u8, TrackableError<&'static str>> {
        let number = track_assert_some!(number, "none");
        track_assert!(number < 10, "large", "{} is large", number);
        track_assert_eq!(number % 2, 0, "odd"; number);
        track_assert_ne!(number, 0, "zero", "a message"; number, number);
        track!(Ok(number))
    }

    #[test]
    fn each_assertion_returns_its_kind() {
        let results = [None, Some(10), Some(3), Some(0), Some(2)].map(|n| check(n).map_err(|e| *e.kind()));
        assert_eq!(results, [Err("none"), Err("large"), Err("odd"), Err("zero"), Ok(2)]);
    }
}
