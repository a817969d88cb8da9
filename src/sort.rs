//! A stable sort that is in the binary once. Those of std are there once for each call.

use std::cmp::Ordering;

/// As [`slice::sort_by_key`]: equal items keep their order, and `key` is called O(n log n) times.
pub(crate) fn by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    by(items, &|one, other| key(one).cmp(&key(other)));
}

/// As [`slice::sort_by`].
pub(crate) fn by<T>(items: &mut [T], compare: &dyn Fn(&T, &T) -> Ordering) {
    let swaps = swaps(items.len(), &|one, other| compare(&items[one], &items[other]));
    swaps.iter().enumerate().for_each(|(at, other)| items.swap(at, *other));
}

/// For each index in turn, the one to swap it with.
#[inline(never)]
fn swaps(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut order: Vec<usize> = (0..len).collect();
    order.sort_unstable_by(|one, other| compare(*one, *other).then(one.cmp(other)));
    for at in 0..len {
        // Earlier swaps have moved the item on.
        while order[at] < at {
            order[at] = order[order[at]];
        }
    }
    order
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_sorts_as_std_does(mut items: Vec<u16>) {
            let mut expected = items.clone();
            expected.sort_by_key(|item| item % 16);
            super::by_key(&mut items, |item| item % 16);
            prop_assert_eq!(items, expected);
        }
    }
}
