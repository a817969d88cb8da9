//! Releases of warren, and the oldest one that this release works with.
//!
//! A node states its version to its clients in `whoami`, and to its peers in its agent version.

use std::fmt;

/// The first two numbers of a version. Versions that share them have the same interfaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release {
    major: u32,
    minor: u32,
}

impl Release {
    /// The previous release. Clients and peers refuse a node that is older.
    pub const PREVIOUS: Release = Release { major: 0, minor: 7 };

    /// Reads the release of a version such as `0.7.1` or `0.8.0-rc.1`.
    pub fn of_version(version: &str) -> Option<Release> {
        let mut numbers = version.split('.');
        let major = numbers.next()?.parse().ok()?;
        let minor = numbers.next()?.parse().ok()?;
        Some(Release { major, minor })
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn this_program_is_not_too_old() {
        assert!(Release::of_version(env!("CARGO_PKG_VERSION")) >= Some(Release::PREVIOUS));
    }

    #[test]
    fn a_text_without_two_numbers_is_no_release() {
        for text in ["", "7", "0.", ".7", "page", "v0.7.0", "0.x.0", "0.99999999999.0"] {
            assert_eq!(Release::of_version(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn releases_are_ordered_as_their_numbers(
            numbers in [(0..3u32, 0..120u32), (0..3u32, 0..120u32)],
            rests in ["[0-9]{1,2}(-rc\\.[0-9])?(\\+[a-f0-9]{7})?", "[0-9]{1,2}"],
        ) {
            let release = |at: usize| {
                let (major, minor) = numbers[at];
                Release::of_version(&format!("{major}.{minor}.{}", rests[at])).expect("a release")
            };
            prop_assert_eq!(release(0).cmp(&release(1)), numbers[0].cmp(&numbers[1]));
        }
    }
}
