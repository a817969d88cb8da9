use proptest::{prelude::*, test_runner::RngSeed};

use super::{stream::TooLong, *};
use crate::testing::TestDir;

/// A text as an editor saves it. `encoding`: UTF-8, UTF-16 LE or UTF-16 BE.
fn saved(text: &str, end: &str, has_mark: bool, encoding: usize) -> Vec<u8> {
    let text = if has_mark { "\u{feff}" } else { "" }.to_owned() + &text.replace('\n', end);
    match encoding {
        0 => text.into(),
        1 => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        _ => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    }
}

/// The lines of a stream that comes in pieces.
fn split(mut splitter: Splitter, bytes: &[u8], piece: usize) -> Vec<Result<Vec<u8>, TooLong>> {
    let mut lines = Vec::new();
    for piece in bytes.chunks(piece).chain([&[][..]]) {
        splitter.feed(piece).expect("memory");
        while let Some(line) = splitter.next() {
            lines.push(line.map(|place| splitter.line(place).to_vec()));
        }
    }
    lines
}

fn whole(lines: &[&[u8]]) -> Vec<Result<Vec<u8>, TooLong>> {
    lines.iter().map(|line| Ok(line.to_vec())).collect()
}

fn read_bytes(bytes: &[u8]) -> Result<String, String> {
    let dir = TestDir::new();
    std::fs::write(dir.0.join("file"), bytes).expect("writes");
    read(&dir.0.join("file"), 100)
}

#[test]
fn ascii_behind_utf_16_is_refused_but_gurmukhi_is_not() {
    for appended in ["kitchen\n", "cellar\n", "cellar\r\n", "hall\nkitchen\n"] {
        let read = read_bytes(&[&saved("den\n", "\r\n", true, 1), appended.as_bytes()].concat());
        assert!(read.as_ref().is_err_and(|why| why.starts_with("line 2")), "{appended:?}: {read:?}");
    }
    assert_eq!(read_bytes(&saved("ਘਰ 家 ਘਰ\n", "\n", true, 1)), Ok("ਘਰ 家 ਘਰ\n".into()));
    let stream = [&saved("ਘਰ\n", "\n", true, 1)[..], b"kitchen\n"].concat();
    let lines: Vec<_> = split(Splitter::new(40), &stream, 2).into_iter().flatten().collect();
    assert_eq!(lines.iter().map(|line| as_text(line)).collect::<Vec<_>>(), [Some("ਘਰ"), None]);
}

#[test]
fn utf_16_without_a_mark_is_refused() {
    for encoding in [1, 2] {
        let read = read_bytes(&saved("# mine\nroom den\n", "\r\n", false, encoding));
        assert!(read.as_ref().is_err_and(|why| why.ends_with(NOT_TEXT)), "{read:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_file_reads_the_same_however_it_is_saved(
        lines in prop::collection::vec(("[a-zäЖ家🦫][a-z#= ß🦫]{0,9}[0-9é]", "[ \t\u{a0}]{0,2}", "(\n|# née\n| \n){0,2}"), 1..6),
        end in "\n|\r\n|\r",
        has_mark: bool,
        encoding in 0..3_usize,
        has_last_end: bool,
    ) {
        let mut text: String = lines.iter().map(|(line, blank, gap)| format!("{gap}{blank}{line}{blank}\n")).collect();
        text.truncate(text.len() - usize::from(!has_last_end));
        let decoded = decode(&saved(&text, &end, has_mark || encoding > 0, encoding));
        let read: Vec<&str> = entries(&decoded).map(|(_, line)| line).collect();
        prop_assert_eq!(read, lines.iter().map(|(line, ..)| line).collect::<Vec<_>>());
    }

    #[test]
    fn a_stream_reads_the_same_however_it_is_saved_and_cut(
        lines in prop::collection::vec("[a-z]{2}[a-z# Жä🦫\u{a0}]{0,9}", 1..9),
        end in "\n|\r\n|\r",
        has_mark: bool,
        encoding in 0..3_usize,
        piece in 1..50_usize,
    ) {
        let bytes = saved(&(lines.join("\n") + "\n"), &end, has_mark || encoding > 0, encoding);
        let lines: Vec<&[u8]> = lines.iter().map(String::as_bytes).collect();
        prop_assert_eq!(split(Splitter::new(40), &bytes, piece), whole(&lines));
    }

    #[test]
    fn any_bytes_give_lines_within_the_limit(bytes in prop::collection::vec(prop::sample::select(&b"a\0\n\r\xff\xfe\xd8\xef\xbb\xbf"[..]), 0..60), piece in 1..9_usize) {
        for line in split(Splitter::new(6), &bytes, piece).into_iter().flatten() {
            prop_assert!(line.len() <= 6 && !line.contains(&b'\n'));
        }
        prop_assert!(!decode(&bytes).contains('\r'));
    }
}

#[test]
fn what_is_no_text_is_refused_with_its_line_unless_it_is_a_comment() {
    assert_eq!(read_bytes(b"# K\xfcche\r\nroom a # K\xfcche\r\n").map(|text| entries(&text).count()), Ok(1));
    let appended = [b"nick ada\nroom a\n", &saved("room b\n", "\r\n", false, 1)[..]].concat();
    let cut = [&saved("\n\nab", "\n", true, 1)[..], &[0x3d, 0xd8]].concat();
    for bytes in [&b"nick ada\r\n\r\nroom K\xfcche\r\n"[..], &appended, &cut] {
        assert_eq!(read_bytes(bytes), Err(format!("line 3 is {NOT_TEXT}")));
    }
    assert_eq!(read_bytes(b"\xff\xfe\0\0a\0\0\0"), Err(format!("line 1 is {NOT_TEXT}")), "UTF-32");
    assert_eq!(read_bytes(&[b'a'; 101]), Err("it has more than 100 bytes".into()));
}

#[test]
fn a_comment_begins_behind_a_blank() {
    assert_eq!(["a#b", "#a", "a #b # c", "a\u{a0}\t#"].map(without_comment), ["a#b", "#a", "a", "a"]);
}

#[test]
fn a_cr_or_a_zero_within_a_line_stays() {
    assert_eq!(split(Splitter::new(20), b"10 %\r99 %\n a \n", 3), whole(&[b"10 %\r99 %", b" a "]));
    assert_eq!(split(Splitter::new(20), b"./a\0./b\0", 20), whole(&[b"./a\0./b\0"]));
    let mut data = Splitter::new(20);
    data.is_data = true;
    assert_eq!(split(data, b"a\0b\0\r\0c\0", 20), whole(&[b"a\0b\0\r\0c\0"]));
}

#[test]
fn a_line_past_the_limit_is_reported_once_and_the_next_one_read() {
    for piece in 1..30 {
        let lines = split(Splitter::new(4), "\u{feff}abcd\r\nabcde\nabcdefghijklm\nz".as_bytes(), piece);
        assert_eq!(lines, [Ok(b"abcd".to_vec()), Err(TooLong), Err(TooLong), Ok(b"z".to_vec())], "{piece}");
    }
}
