//! Leaves comments and indentation of the page's files out of the program, at compile time.
//!
//! This is no parser. A comment is `/* */` or `// ` at the beginning of a line, or ` // ` behind a semicolon. So a string
//! must not contain `; // `, and a string of several lines must have no line that is empty, indented or like a comment.

/// The compacted bytes of a file, which is named as for `include_bytes!`.
macro_rules! include_compact {
    ($path:expr) => {{
        const SOURCE: &[u8] = include_bytes!($path);
        const KEPT: [u8; compact::copy(SOURCE, &mut [])] = {
            let mut kept = [0; _];
            compact::copy(SOURCE, &mut kept);
            kept
        };
        &KEPT
    }};
}
pub(super) use include_compact;

/// Copies what is kept of `source`, as far as `kept` has room, and returns the length of all that is kept.
pub(super) const fn copy(mut source: &[u8], kept: &mut [u8]) -> usize {
    let (mut length, mut last) = (0, b'\n');
    loop {
        source = match (last, source) {
            (_, []) => return length,
            (b'\n', [b' ' | b'\n', rest @ ..]) => rest,
            (b'\n', [b'/', b'*', rest @ ..]) => after_block(rest),
            (b'\n', [b'/', b'/', b' ', rest @ ..]) | (b';', [b' ', b'/', b'/', b' ', rest @ ..]) => {
                end_of_line(rest)
            }
            (_, [byte, rest @ ..]) => {
                if length < kept.len() {
                    kept[length] = *byte;
                }
                (length, last) = (length + 1, *byte);
                rest
            }
        };
    }
}

const fn after_block(mut source: &[u8]) -> &[u8] {
    loop {
        match source {
            [] => return source,
            [b'*', b'/', rest @ ..] => return rest,
            [_, rest @ ..] => source = rest,
        }
    }
}

/// The rest of a text from its first line break on.
const fn end_of_line(mut source: &[u8]) -> &[u8] {
    loop {
        match source {
            [] | [b'\n', ..] => return source,
            [_, rest @ ..] => source = rest,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compacted(source: &str) -> String {
        let mut kept = vec![0; copy(source.as_bytes(), &mut [])];
        copy(source.as_bytes(), &mut kept);
        String::from_utf8(kept).expect("whole characters are left out")
    }

    #[test]
    fn comments_indentation_and_empty_lines_are_left_out() {
        let source =
            "// é\n\n/**\n * Why.\n */\nif (a) {\n  // Why.\n  b(); // ms\n  /* c */ d();\n}\n// end";
        assert_eq!(compacted(source), "if (a) {\nb();\nd();\n}\n");
    }

    #[test]
    fn what_only_resembles_a_comment_stays() {
        let source =
            "* { a: b; }\n//text: a line of the help\nopen(`ws://${host}/*`, \"begin with // to\");\n";
        assert_eq!(compacted(source), source);
    }

    #[test]
    fn no_string_of_the_scripts_is_changed() {
        for (path, ..) in super::super::FILES.iter().filter(|(path, ..)| path.ends_with(".js")) {
            let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/app/frontend/web/page");
            let script = std::fs::read_to_string(format!("{folder}{path}")).expect("a served file");
            let mut is_in_template = false;
            for line in script.split_inclusive('\n') {
                assert!(!is_in_template || compacted(line) == line, "a string would change at: {line}");
                let code = compacted(line);
                is_in_template ^= code.matches('`').count() % 2 == 1;
                let is_cut_in_string = code.trim() != line.trim() && code.matches('"').count() % 2 == 1;
                assert!(!is_cut_in_string, "a string would be cut at: {line}");
            }
            assert!(!is_in_template, "this test has lost count of the backticks");
        }
    }
}
