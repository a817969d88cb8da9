//! A lenient parser for the head of HTTP and SSDP messages from home routers. Lines may end without a
//! carriage return, and may contain any bytes.

/// Returns the length of the head including the blank line, or `None` if the head is incomplete.
pub(super) fn length(bytes: &[u8]) -> Option<usize> {
    let newlines = bytes.iter().enumerate().filter(|(_, byte)| **byte == b'\n');
    for (newline_at, _) in newlines {
        let line_start = newline_at + 1;
        for blank_line in [&b"\r\n"[..], b"\n"] {
            if bytes[line_start..].starts_with(blank_line) {
                return Some(line_start + blank_line.len());
            }
        }
    }
    None
}

/// Returns the status code, or `None` if this is not the head of a response.
pub(super) fn status(head: &[u8]) -> Option<u16> {
    let mut words = lines(head).next()?.split(|byte| *byte == b' ').filter(|word| !word.is_empty());
    let is_http = words.next()?.get(..5).is_some_and(|begin| begin.eq_ignore_ascii_case(b"HTTP/"));
    if !is_http {
        return None;
    }
    let code = words.next()?.get(..3)?;
    std::str::from_utf8(code).ok()?.parse().ok()
}

/// Returns the value of the first header field with this name.
pub(super) fn field(head: &[u8], name: &str) -> Option<String> {
    lines(head).skip(1).find_map(|line| {
        let colon = line.iter().position(|byte| *byte == b':')?;
        let is_match = line[..colon].trim_ascii().eq_ignore_ascii_case(name.as_bytes());
        is_match.then(|| String::from_utf8_lossy(line[colon + 1..].trim_ascii()).into_owned())
    })
}

fn lines(head: &[u8]) -> impl Iterator<Item = &[u8]> {
    head.trim_ascii_start().split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_head_is_read_however_its_lines_end() {
        for (text, len) in [
            ("HTTP/1.1 200 OK\r\nServer: Caf\u{e9}\r\nLOCATION: /a\r\n\r\nb", 1),
            ("HTTP/1.0 200\nserver:x\nLocation:/a\n\nb", 1),
            ("http/1.1  200OK\r\nA\r\nlocation : /a \n\r\n", 0),
        ] {
            // As Latin-1.
            let bytes: Vec<u8> = text.chars().map(|char| char as u8).collect();
            let end = length(&bytes).expect(text);
            assert_eq!((bytes.len() - end, status(&bytes)), (len, Some(200)), "{text}");
            assert_eq!(field(&bytes[..end], "Location").as_deref(), Some("/a"), "{text}");
            assert_eq!(field(&bytes[..end], "Content-Length"), None);
        }
        assert_eq!(length(b"HTTP/1.1 200 OK\r\nA: b\r\n"), None);
        for other in ["NOTIFY * HTTP/1.1", "SSH-2.0-x 200", "HTTP/1.1 abc", "HTTP/1.1", ""] {
            assert_eq!(status(other.as_bytes()), None, "{other}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_read(bytes: Vec<u8>, text in "[HTP/1. 20:\r\n]{0,40}") {
            for bytes in [&bytes, text.as_bytes()] {
                let _ = (length(bytes), status(bytes), field(bytes, "1"));
            }
        }
    }
}
