//! What the tests of rooms share.

/// The seeds of a test's stories: the usual ones, or those of `WARREN_SEEDS`.
pub(super) fn seeds(usual: std::ops::Range<u64>) -> std::ops::Range<u64> {
    std::env::var("WARREN_SEEDS").map_or(usual, |seeds| {
        let (first, end) = seeds.split_once("..").expect("WARREN_SEEDS is a range, as 0..100");
        first.parse().expect("a number")..end.parse().expect("a number")
    })
}
