//! Leaves comments, indentation and white space around punctuation of the page's files out of the program, at compile time.
//!
//! This is no parser. A comment is `/* */`, `// ` or a line `<!-- -->` at the beginning of a line, or ` // ` behind a
//! semicolon. So a string must not contain `; // `, and must end on its line. White space stays in double quotes,
//! and behind the first sign of a line that may begin another kind of literal.

/// The compacted bytes of a file, which is named as for `include_bytes!`.
macro_rules! include_compact {
    ($language:ident, $path:expr) => {{
        const SOURCE: &[u8] = include_bytes!($path);
        const LANGUAGE: compact::Language = compact::Language::$language;
        const KEPT: [u8; compact::copy(LANGUAGE, SOURCE, &mut [])] = {
            let mut kept = [0; _];
            compact::copy(LANGUAGE, SOURCE, &mut kept);
            kept
        };
        &KEPT
    }};
}
pub(super) use include_compact;

#[derive(Clone, Copy)]
pub(super) enum Language {
    Html,
    Css,
    Script,
}

/// Where in a line a byte is.
#[derive(Clone, Copy)]
enum Place {
    Code,
    Quoted,
    /// In or behind a template, a regular expression or an escape, whose end only a parser would find.
    Unknown,
}

/// Copies what is kept of `source`, as far as `kept` has room, and returns the length of all that is kept.
pub(super) const fn copy(language: Language, mut source: &[u8], kept: &mut [u8]) -> usize {
    let (mut length, mut last, mut place) = (0, b'\n', Place::Code);
    loop {
        source = match (last, source) {
            (_, []) => return length,
            (b'\n', [b' ' | b'\n', rest @ ..]) => rest,
            (b'\n', [b'/', b'*', rest @ ..]) => after_block(rest),
            (b'\n', [b'/', b'/', b' ', rest @ ..]) | (b';', [b' ', b'/', b'/', b' ', rest @ ..]) => {
                end_of_line(rest)
            }
            (b'\n', [b'<', b'!', b'-', b'-', rest @ ..]) => end_of_line(rest),
            (_, [b' ', rest @ ..]) if matches!(place, Place::Code) && language.may_join(last, rest) => rest,
            (b';' | b',' | b'{', [b'\n', rest @ ..])
                if matches!(place, Place::Code) && language.may_join(last, rest) =>
            {
                last = b'\n';
                rest
            }
            (_, [byte, rest @ ..]) => {
                if length < kept.len() {
                    kept[length] = *byte;
                }
                (length, last, place) = (length + 1, *byte, place.after(*byte));
                rest
            }
        };
    }
}

impl Language {
    /// Whether a space between a byte and the rest means nothing.
    const fn may_join(self, last: u8, rest: &[u8]) -> bool {
        match (self, rest) {
            (Language::Html, _) | (_, []) => false,
            // A space before a colon or a bracket can be part of a selector.
            (Language::Css, [next, ..]) => {
                matches!((last, *next), (b':' | b';' | b',' | b'{', _) | (_, b'{' | b'}'))
            }
            (Language::Script, [next, ..]) => is_separator(last) || is_separator(*next),
        }
    }
}

/// Plus and minus are none, since two of them would become one operator.
const fn is_separator(byte: u8) -> bool {
    matches!(byte, b'=' | b',' | b';' | b':' | b'?' | b'&' | b'|' | b'>' | b'(' | b')' | b'{' | b'}')
}

impl Place {
    const fn after(self, byte: u8) -> Place {
        match (self, byte) {
            (_, b'\n') | (Place::Quoted, b'"') => Place::Code,
            (Place::Code, b'"') => Place::Quoted,
            (Place::Code, b'`' | b'\'' | b'/') | (_, b'\\') => Place::Unknown,
            _ => self,
        }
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

    fn compacted(language: Language, source: &str) -> String {
        let mut kept = vec![0; copy(language, source.as_bytes(), &mut [])];
        copy(language, source.as_bytes(), &mut kept);
        String::from_utf8(kept).expect("whole characters are left out")
    }

    #[test]
    fn comments_indentation_and_empty_lines_are_left_out() {
        let source =
            "// é\n\n/**\n * Why.\n */\nif (a) {\n  // Why.\n  b(); // ms\n  /* c */ d();\n}\n// end";
        assert_eq!(compacted(Language::Script, source), "if(a){b();d();}\n");
    }

    #[test]
    fn what_only_resembles_a_comment_stays() {
        let source =
            "* { a: b; }\n//text: a line of the help\nopen(`ws://${host}/*`, \"begin with // to\");\n";
        assert_eq!(compacted(Language::Html, source), source);
    }

    #[test]
    fn only_spaces_that_mean_nothing_are_left_out() {
        for (language, source, kept) in [
            (Language::Script, r#"let a = f("b, c", d - -e);"#, r#"let a=f("b, c",d - -e);"#),
            (Language::Script, "a = /b, \"/, c;\nd = `e, ${f}`;", "a=/b, \"/, c;\nd=`e, ${f}`;"),
            (Language::Script, r#"a = "b\", c", d;"#, r#"a="b\", c", d;"#),
            (
                Language::Css,
                r#"a :is(b, c) d { e: calc(1px + 2px) "f: g"; }"#,
                r#"a :is(b,c) d{e:calc(1px + 2px) "f: g";}"#,
            ),
            (Language::Script, "a, // b,\nc\nd", "a,// b,\nc\nd"),
            (Language::Html, "  <!-- Why. -->\n<p>a, b: c</p>", "<p>a, b: c</p>"),
        ] {
            assert_eq!(compacted(language, source), kept);
        }
    }

    #[test]
    fn no_string_of_the_scripts_is_changed() {
        for (path, ..) in super::super::FILES.iter().filter(|(path, ..)| path.ends_with(".js")) {
            let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/app/frontend/web/page");
            let script = std::fs::read_to_string(format!("{folder}{path}")).expect("a served file");
            let code = compacted(Language::Script, &script);
            for line in code.lines() {
                // Within a class of a regular expression, a backtick begins no string.
                let is_open = line.replace("`]*", "").matches('`').count() % 2 == 1;
                assert!(!is_open, "a string has several lines at: {line}");
            }
            for (before, _) in script.lines().filter_map(|line| line.split_once("; // ")) {
                let is_in_string = ['"', '`'].iter().any(|quote| before.matches(*quote).count() % 2 == 1);
                assert!(!is_in_string, "a string would be cut behind: {before}");
            }
        }
    }
}
