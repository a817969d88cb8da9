use warren_base::{base64::encode_url, testing::effort};

use super::*;
use crate::redaction::hide_secrets;

const ADDRESSES: &str = "a=BMCoTQIGuAWlAycAJQgCEiED610aDgfSHFIUjTCXb8o6i9swuFKyubl1fpsJuI9VTVo\
                         &a=BMCoTQKRAo8BzQOlAycAJQgCEiED610aDgfSHFIUjTCXb8o6i9swuFKyubl1fpsJuI9VTVo";

/// Says that the same peer is in the mainline DHT.
const DHT_MARK: &str = "m=pQMnACUIAhIhA-tdGg4H0hxSFI0wl2_KOovbMLhSsrm5dX6bCbiPVU1a&";

/// What stands before each line, and what ends it.
const MARKS: [(&str, &str); 6] =
    [("", "\n"), ("> ", "\n"), (">> ", "\r\n"), ("> > ", " \n"), ("    ", "\r\n"), ("\t", "\n\n")];

fn secret(random: &mut fastrand::Rng) -> String {
    let mut bytes = vec![random.u8(1..=3), random.u8(0x69..0x90)];
    bytes.extend((0..49).map(|_| random.u8(..)));
    bytes.extend_from_slice(&sha256_of_secret(&bytes)[..3]);
    encode_url(&bytes)
}

/// Each width with each mark: the secret, the invitation, and its wrapped lines. A quick run checks every ninth
/// width, with the secrets that a thorough run has for these.
fn each_wrapping(is_private: bool, mut check: impl FnMut(&str, &str, Vec<String>)) {
    let mut random = fastrand::Rng::with_seed(38);
    let stride = effort(9, 1);
    for width in 20..=100_usize {
        for ((mark, end), dht) in MARKS.into_iter().flat_map(|marks| [(marks, ""), (marks, DHT_MARK)]) {
            let dht = if cfg!(feature = "mainline") { dht } else { "" };
            let secret = secret(&mut random);
            if !(width - 20).is_multiple_of(stride) {
                continue;
            }
            let line = match is_private {
                true => format!("warren:family?p&{dht}{ADDRESSES}#{secret}"),
                false => format!("warren:family?{dht}{ADDRESSES}"),
            };
            let lines = line.as_bytes().chunks(width - mark.len());
            let lines = lines.map(|part| format!("{mark}{}{end}", String::from_utf8_lossy(part)));
            check(&secret, &line, lines.collect());
        }
    }
}

fn has_part(text: &str, secret: &str) -> bool {
    (0..SECRET_CHARS - 6).any(|at| text.contains(&secret[at..at + 6]))
}

#[test]
fn a_wrapped_invitation_is_read_from_among_other_text() {
    for is_private in [false, true] {
        each_wrapping(is_private, |_, line, lines| {
            let mail = format!("Hi Bob,\nwarren: it works? Join:\n{}Cheers, Ada #1\n", lines.concat());
            assert!(Invitation::is_meant(&mail), "{mail}");
            assert_eq!(mail.parse::<Invitation>(), line.parse(), "{mail}");
            assert_eq!(Invitation::has_secret(&mail), is_private);
        });
    }
}

#[test]
#[cfg(feature = "private")]
fn what_people_and_programs_put_around_an_invitation_is_left_out() {
    let line = format!("warren:family?p&{ADDRESSES}#{}", secret(&mut fastrand::Rng::with_seed(1)));
    let invitation: Invitation = line.parse().expect("valid");
    assert_eq!((invitation.addrs.len(), invitation.to_string()), (2, line.clone()));
    for text in [
        format!("<{line}>"),
        format!("{line}."),
        format!("'{line}'"),
        format!("http://192.168.1.1:8080/peer#{line}"),
        line.replace('&', "&amp;"),
        line.replace('#', "%23"),
        line.replace('&', "&amp;amp;"),
        line.replace('&', "&#38;"),
        line.replace('&', "\\u0026"),
        line.replace('&', "%26").replace('=', "%3D").replace('#', "%23"),
        line.replace('_', "\\_").replace('-', "\\-").replace('&', "\\&"),
        line.replace('A', "\u{200b}A").replace('B', "B\u{ad}"),
        format!("**`{line}`**"),
        format!("[join us]({line})!"),
        format!("„{line}“"),
        format!("https://mail.example/?url=pi%2Fpeer%23{}&data=1", escaped(&line)),
    ] {
        assert!(Invitation::is_meant(&text), "{text}");
        assert_eq!(text.parse(), Ok(invitation.clone()), "{text}");
    }
}

fn escaped(line: &str) -> String {
    line.chars().map(|c| if ":?&=#".contains(c) { format!("%{:02X}", c as u8) } else { c.into() }).collect()
}

#[test]
fn the_same_holds_for_an_invitation_to_a_public_room() {
    let line = format!("warren:family?{ADDRESSES}");
    let invitation: Invitation = line.parse().expect("valid");
    for around in ["<@>.", "“@”", "**@**", "[@](@)", "http://pi:8080/peer#@", "\u{feff}@\u{200b}"] {
        for inside in [line.clone(), line.replace('&', "&amp;"), escaped(&line)] {
            let text = around.replace('@', &inside);
            assert!(Invitation::is_meant(&text), "{text}");
            assert_eq!(text.parse().as_ref(), Ok(&invitation), "{text}");
        }
    }
}

#[test]
fn an_invitation_that_is_encoded_twice_is_refused_and_its_secret_hidden() {
    let secret = secret(&mut fastrand::Rng::with_seed(6));
    for line in [format!("warren:family?p&{ADDRESSES}#{secret}"), "warren:family".into()] {
        let text = escaped(&line).replace('%', "%25");
        assert!(Invitation::is_meant(&text) && text.parse::<Invitation>().is_err(), "{text}");
        assert!(!has_part(&hide_secrets(&text), &secret));
    }
}

#[test]
fn an_invitation_that_is_cut_short_never_leads_to_a_public_room() {
    let line = format!("warren:family?p&{ADDRESSES}#{}", secret(&mut fastrand::Rng::with_seed(2)));
    for end in "warren:family?p".len()..line.len() {
        assert!(format!("> {}\n", &line[..end]).parse::<Invitation>().is_err(), "{end}");
    }
    assert!(format!("warren:den?{}", &ADDRESSES[..100]).parse::<Invitation>().is_err());
}

#[test]
fn each_line_of_an_invitation_is_recognised_and_what_follows_is_not() {
    let now = Instant::now();
    for is_private in [false, true] {
        each_wrapping(is_private, |_, line, lines| {
            let (mut collector, mut found) = (Collector::default(), String::new());
            for part in &lines {
                found = collector.feed(part, true, now).unwrap_or_else(|| panic!("{part} of {lines:?}"));
                if found.parse::<Invitation>().is_ok() {
                    break;
                }
                assert_eq!(collector.feed("another client speaks", false, now), None);
            }
            // A line of a public one may end with an address, and then it looks complete.
            assert!(found == line || !is_private && line.starts_with(&found), "{found}");
            assert_eq!(collector.feed("OK", true, now), None);
        });
    }
}

#[test]
fn the_last_lines_are_recognised_from_the_one_in_which_the_secret_begins() {
    let now = Instant::now();
    each_wrapping(true, |secret, _, lines| {
        let first = lines.iter().position(|line| line.contains('#')).expect("a secret");
        let mut collector = Collector::default();
        for part in &lines[first..] {
            let is_harmless = part.trim_end().ends_with('#') || part.trim_end().ends_with("#A");
            assert!(collector.feed(part, false, now).is_some() || is_harmless, "{part} of {lines:?}");
        }
        assert!(collector.feed(&format!("the key is {secret}, see"), false, now).is_some());
    });
}

#[test]
fn chat_and_data_are_no_invitations() {
    let (mut collector, now) = (Collector::default(), Instant::now());
    for text in [
        "warren:started",
        "warren: are you there?",
        "https://example.net/?p&a=1#Announcements_of_the_year_2026_and_of_all_years_before",
        "#Announcements-general",
        "I like #AWS",
        "DEADBEEFDEADBEEFDEADBEEF",
        &format!("warren:den?{ADDRESSES}"),
        &"A".repeat(200),
        &"é".repeat(limits::INVITATION_BYTES + 1),
    ] {
        assert_eq!(collector.feed(text, false, now), None, "{text}");
    }
    let mut random = fastrand::Rng::with_seed(3);
    for _ in 0..2000 {
        let bytes: Vec<u8> = (0..57).map(|_| random.u8(..)).collect();
        assert_eq!(collector.feed(&encode_url(&bytes), false, now), None);
    }
    assert!(collector.text.len() < 3 * limits::INVITATION_BYTES);
}

#[test]
fn the_rest_of_an_invitation_is_not_expected_for_ever() {
    let (mut collector, now) = (Collector::default(), Instant::now());
    assert!(collector.feed("warren:family?p&a=BM", false, now).is_some());
    assert_eq!(collector.feed("Hello", false, now), None);
    assert!(collector.feed("CoTQIGuAWl", false, now).is_some());
    assert_eq!(collector.feed("AycAJQgCEi", false, now + limits::INVITATION_REST), None);
}

#[test]
fn the_last_line_of_a_secret_is_recognised_however_late() {
    let (mut collector, now) = (Collector::default(), Instant::now());
    let secret = secret(&mut fastrand::Rng::with_seed(5));
    assert!(collector.feed(&format!("warren:family?p&{ADDRESSES}#{}", &secret[..3]), false, now).is_some());
    assert!(collector.feed(&secret[3..], false, now + 2 * limits::INVITATION_REST).is_some());
}

#[test]
fn errors_and_logs_have_no_part_of_a_wrapped_secret() {
    each_wrapping(true, |secret, _, lines| {
        let all = lines.concat();
        let first = lines.iter().position(|line| line.contains('#')).expect("a secret");
        let cut = &all[..all.find('#').expect("a secret") + 30];
        for text in [&all, cut, &all.escape_debug().to_string(), &lines[first..].concat(), secret] {
            let hidden = hide_secrets(&format!("'{text}' is wrong"));
            assert!(!has_part(&hidden, secret) && hidden.ends_with("' is wrong"), "{hidden}");
        }
    });
    let harmless = "not in room '#Android'; A peer said #1";
    assert_eq!(hide_secrets(harmless), harmless);
}

#[test]
fn any_texts_are_taken() {
    let parts =
        ["warren:", "?p", "?a=", "&a=", "#", "AW", "%23", "é", "…", "\n> ", "\\", " ", ":", "BMCoTQIG"];
    let (mut random, mut collector) = (fastrand::Rng::with_seed(4), Collector::default());
    for _ in 0..3000 {
        let text: String = (0..random.usize(..12)).map(|_| parts[random.usize(..parts.len())]).collect();
        let found = collector.feed(&text, random.bool(), Instant::now());
        assert!(found.is_none_or(|found| !found.contains(is_filler)));
        assert!(!Invitation::has_secret(&hide_secrets(&text)));
        assert!(text.parse::<Invitation>().ok().is_none_or(|invitation| invitation.secret.is_none()));
    }
}
