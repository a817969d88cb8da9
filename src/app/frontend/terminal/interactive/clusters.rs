//! Finds the boundaries and widths of visible characters for the line editor. These are the grapheme clusters
//! of Unicode's annex 29, such as a letter with its marks, a syllable of an Indic script, an emoji with its
//! joiners, or a flag.

use unicode_segmentation::UnicodeSegmentation;
use unicode_width::UnicodeWidthStr;

const JOINER: char = '\u{200d}';

/// Returns the end of the cluster that begins at byte `at`.
pub(super) fn end(text: &str, at: usize) -> usize {
    at + text[at..].graphemes(true).next().map_or(0, str::len)
}

/// Returns the start of the cluster that ends at byte `at`.
pub(super) fn start(text: &str, at: usize) -> usize {
    at - text[..at].graphemes(true).next_back().map_or(0, str::len)
}

/// Returns the maximum number of columns that a terminal needs for a cluster. Many terminals draw joined
/// emoji one by one.
pub(super) fn width(cluster: &str) -> usize {
    cluster.split(JOINER).map(UnicodeWidthStr::width).sum::<usize>().max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clusters(text: &str) -> Vec<&str> {
        let mut ends = vec![0];
        while let Some(at) = ends.last().copied().filter(|at| *at < text.len()) {
            ends.push(end(text, at));
        }
        ends.windows(2).map(|pair| &text[pair[0]..pair[1]]).collect()
    }

    #[test]
    fn visible_characters_stay_whole() {
        for (text, parts) in [
            ("añb", vec!["a", "ñ", "b"]),
            ("e\u{301}x", vec!["e\u{301}", "x"]),
            ("👩‍👩‍👧‍👦!", vec!["👩‍👩‍👧‍👦", "!"]),
            ("👍🏽👍", vec!["👍🏽", "👍"]),
            ("🇳🇱🇧🇪", vec!["🇳🇱", "🇧🇪"]),
            ("क्षि न", vec!["क्षि", " ", "न"]),
            ("می‌خواهم", vec!["م", "ی‌", "خ", "و", "ا", "ه", "م"]),
            ("مَرحبا", vec!["مَ", "ر", "ح", "ب", "ا"]),
        ] {
            assert_eq!(clusters(text), parts);
            let mut at = text.len();
            for part in parts.iter().rev() {
                at = start(text, at);
                assert!(text[at..].starts_with(part), "{text}: {part}");
            }
            assert_eq!(at, 0);
        }
    }

    #[test]
    fn a_width_is_never_too_small() {
        assert_eq!(["a", "é", "界", "👍🏽", "\u{301}"].map(width), [1, 1, 2, 2, 1]);
        assert!(width("👩‍👩‍👧‍👦") >= 2 && width("क्षि") >= 2);
    }
}
