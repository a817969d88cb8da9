use std::net::{Ipv4Addr, Ipv6Addr};

use fastrand::Rng;
use libp2p::Multiaddr;

use super::*;
use crate::{PeerName, Room};

const ROUNDS: usize = 500;

fn pick<'a>(random: &mut Rng, words: &[&'a str]) -> &'a str {
    words[random.usize(..words.len())]
}

fn blank(random: &mut Rng) -> &'static str {
    pick(random, &["", "", " ", "  ", "\t", "\u{a0}", "\u{202f}"])
}

fn any_case(random: &mut Rng, word: &str) -> String {
    word.chars().map(|c| if random.bool() { c.to_ascii_uppercase() } else { c }).collect()
}

/// A value as it comes out of a mail, a chat or a web page.
fn pasted(random: &mut Rng, value: &str) -> String {
    let mut text = value.to_owned();
    if random.bool() {
        let mark = pick(random, &["\u{200b}", "\u{feff}", "\u{200e}", "\u{ad}", "\u{2060}"]);
        text.insert_str(text.floor_char_boundary(random.usize(..=text.len())), mark);
    }
    for _ in 0..random.usize(..3) {
        let around =
            ["\"|\"", "'|'", "“|”", "„|“", "«|»", "`|`", "**|**", "_|_", "<|>", "(|)", "[|]", "|.", "|,"];
        text = pick(random, &around).replace('|', &text);
    }
    [blank(random), &text, blank(random), pick(random, &["", "\r\n"])].concat()
}

#[test]
fn a_size_and_its_spellings_read_the_same() {
    let mut random = Rng::with_seed(1);
    let units = [("k KB KiB kilobytes", 10), ("m MB MiB Mi megabyte mbytes", 20), ("g GB GiB gigabytes", 30)];
    for _ in 0..ROUNDS {
        let ((names, shift), quarters) = (units[random.usize(..3)], random.u64(1..4000));
        let name = pick(&mut random, &names.split(' ').collect::<Vec<_>>());
        let fraction =
            ["", ".25", ".5", ".75"][quarters as usize % 4].replace('.', pick(&mut random, &[".", ","]));
        let text = format!("{}{fraction}{}{}", quarters / 4, blank(&mut random), any_case(&mut random, name));
        let (text, bytes) = (pasted(&mut random, &text), quarters << shift >> 2);
        assert_eq!(size(&text, 0), Some(bytes), "{text:?}");
        assert_eq!(size(&format!("{bytes} bytes"), 0), Some(bytes), "as errors print it");
    }
    assert_eq!((size("4194304", 0), size("0", 0), size("3", 1024)), (Some(4 << 20), Some(0), Some(3072)));
    for wrong in
        ["", "M", "64", "-1M", "1,500M", "1 500M", "1.2.3M", "64Mbit", "1M1M", "1e3M", "99999999999T"]
    {
        assert_eq!(size(wrong, 0), None, "{wrong}");
    }
}

#[test]
fn a_time_and_its_spellings_read_the_same() {
    let mut random = Rng::with_seed(2);
    let units =
        [("w week weeks", 604_800), ("d day days", 86_400), ("h hrs hours", 3600), ("min minutes", 60)];
    for _ in 0..ROUNDS {
        let (mut parts, mut seconds) = (Vec::new(), random.u64(..60));
        let last = format!("{seconds}{}{}", blank(&mut random), pick(&mut random, &["s", "SEC", "seconds"]));
        for (names, unit) in units {
            let (count, name) = (random.u64(..9), pick(&mut random, &names.split(' ').collect::<Vec<_>>()));
            if count > 3 {
                parts.push(format!("{count}{}{}", blank(&mut random), any_case(&mut random, name)));
                seconds += count * unit;
            }
        }
        parts.push(last);
        let text = parts.join(pick(&mut random, &["", " ", ", ", " and "]));
        let (text, meant) = (pasted(&mut random, &text), Some(Duration::from_secs(seconds)));
        assert_eq!(time(&text, 0), meant, "{text:?}");
        assert_eq!(time(&format!("{seconds} s"), 0), meant, "as status prints it");
    }
    for (text, ms) in [
        ("2.5", 2500),
        ("250ms", 250),
        ("1y", 31_536_000_000),
        (".5h", 1_800_000),
        ("45M", 2_700_000),
        ("1m ago", 60_000),
    ] {
        assert_eq!(time(text, 1000), Some(Duration::from_millis(ms)), "{text}");
    }
    for wrong in ["", "72", "1h30", "30m1h", "1:30", "-1h", "1 month", "2M", "1,000s", "1h and"] {
        assert_eq!(time(wrong, 0), None, "{wrong}");
    }
    assert!(ambiguity_of_time("2M").contains("months") && ambiguity_of_time("1,000s").contains("comma"));
}

fn any_peer(random: &mut Rng) -> PeerId {
    let key = [0, 36, 8, 1, 18, 32].into_iter().chain((0..32).map(|_| random.u8(..)));
    PeerId::from_bytes(&key.collect::<Vec<_>>()).expect("an Ed25519 key")
}

#[test]
fn a_peer_id_and_its_spellings_read_the_same() {
    let mut random = Rng::with_seed(3);
    for _ in 0..ROUNDS {
        let forms = ["|", "/p2p/|", "/ipfs/|/", "/ip6/::1/tcp/1/p2p/|", "peer ID     |", "Ada L. (|)", "@|"];
        let id = any_peer(&mut random);
        let text = pick(&mut random, &forms).replace('|', &id.to_base58());
        let text = pasted(&mut random, &text);
        assert_eq!((peer(&text), text.parse()), (Some(id), Ok(PeerName::Id(id))), "{text:?}");
    }
    let id = any_peer(&mut random).to_base58();
    for wrong in ["| |", "|,|", "/p2p/| /p2p/|", "| (|)", "/p2p/|/p2p-circuit", "|0", "not |", ""] {
        assert_eq!(peer(&wrong.replace('|', &id)), None, "{wrong}");
    }
}

#[test]
fn an_address_and_its_spellings_read_the_same() {
    let mut random = Rng::with_seed(4);
    for _ in 0..ROUNDS {
        let (port, id) = (random.u16(1..), any_peer(&mut random));
        let (v4, v6) = (Ipv4Addr::from(random.u32(..)), Ipv6Addr::from(random.u128(..) | 1 << 125));
        let (host, clean) = match random.u8(..3) {
            0 => (v4.to_string(), format!("/ip4/{v4}/tcp/{port}")),
            1 => (format!("[{v6}]"), format!("/ip6/{v6}/tcp/{port}")),
            _ => ("pi.example.org".into(), format!("/dns/pi.example.org/tcp/{port}")),
        };
        let end = if random.bool() { format!("/p2p/{id}") } else { String::new() };
        let meant: Multiaddr = format!("{clean}{end}").parse().expect("valid");
        let plain = format!("{host}:{port}");
        for form in [&clean, &clean.to_ascii_uppercase(), &clean[1..], &plain, &format!("HTTP://{plain}")] {
            let text = [form, &end, pick(&mut random, &["", "/"])].concat();
            let text = pasted(&mut random, &text);
            assert_eq!(multiaddr(&text).as_ref(), Ok(&meant), "{text:?}");
        }
        for form in [plain.clone(), format!("http://{plain}/#token=x"), format!("mqtt://{plain}")] {
            assert_eq!(socket(&pasted(&mut random, &form)), plain.parse().ok(), "{form}");
        }
    }
}

#[test]
fn what_an_address_leaves_out_has_a_default() {
    for (text, meant) in [
        ("pi.example.org", "/dns/pi.example.org/tcp/4001"),
        ("pi:7", "/dns/pi/tcp/7"),
        ("LocalHost", "/ip4/127.0.0.1/tcp/4001"),
        ("2001:db8::1", "/ip6/2001:db8::1/tcp/4001"),
        ("[2001:db8::1:7]", "/ip6/2001:db8::1:7/tcp/4001"),
        ("[fe80::1%wlA]:7", "/ip6zone/wlA/ip6/fe80::1/tcp/7"),
        ("quic://192.0.2.1:7", "/ip4/192.0.2.1/udp/7/quic-v1"),
        ("ws://192.0.2.1:7/", "/ip4/192.0.2.1/tcp/7/ws"),
        (":7", "/ip4/0.0.0.0/tcp/7"),
        ("7", "/ip4/0.0.0.0/tcp/7"),
    ] {
        assert_eq!(multiaddr(text).map(|addr| addr.to_string()).as_deref(), Ok(meant));
    }
    for wrong in
        ["pi", "300.0.0.1:7", "192.0.2:7", "pi:65536", "pi:", "https://pi:7", "2001:db8::1:7", "a b:7"]
    {
        assert!(multiaddr(wrong).is_err(), "{wrong}");
    }
    for text in ["81", ":81", "Localhost:81", "http://localhost:81/metrics", " 127.0.0.1: 81"] {
        assert_eq!(socket(text), Some((Ipv4Addr::LOCALHOST, 81).into()), "{text}");
    }
    assert_eq!(socket("*:81"), Some((Ipv4Addr::UNSPECIFIED, 81).into()));
    for wrong in ["", "localhost", "192.0.2.1", "::1", "pi:81", "65536", "https://localhost:81"] {
        assert_eq!(socket(wrong), None, "{wrong}");
    }
}

#[test]
fn a_name_that_looks_like_another_one_stays_and_the_other_is_offered() {
    for (name, meant) in [
        ("#attic", "attic"),
        ("„attic“", "attic"),
        ("attic.", "attic"),
        ("at\u{ad}tic", "attic"),
        ("bu\u{308}ro", "büro"),
        ("#E\u{301}cole", "École"),
    ] {
        assert_eq!(Room::read(name).expect(name).as_str(), name);
        assert!(
            misspelling_warning("room", name).is_some_and(|doubt| doubt.contains(&format!("mean '{meant}'"))),
            "{name}"
        );
    }
    assert!(misspelling_warning("room", "ａｔｔｉｃ２").is_some_and(|doubt| doubt.contains("mean 'attic2'")));
    assert!(misspelling_warning("room", "c\u{30c}aj").is_some_and(|doubt| doubt.contains("accents")));
    for name in ["attic", "büro", "c#", "#", "f(x)", "a.b", "家！", "❤\u{fe0f}", "..."] {
        assert_eq!(misspelling_warning("room", name), None, "{name}");
    }
    assert_eq!(Room::read("\u{feff} attic\u{200b}\u{a0}\r\n"), "attic".parse());
}

#[test]
fn any_text_is_read_or_refused() {
    let mut random = Rng::with_seed(5);
    let pieces: Vec<&str> =
        "[ ] ( ) * _ : :: / // % . , 0 9 99999999999 m h é “ \u{301} /p2p/ http ip4".split(' ').collect();
    for _ in 0..10 * ROUNDS {
        let text: String = (0..random.usize(..7)).map(|_| pick(&mut random, &pieces)).collect();
        let _ =
            (size(&text, 1), time(&text, 1), peer(&text), socket(&text), misspelling_warning("room", &text));
        if let Ok(addr) = multiaddr(&text) {
            assert_eq!(multiaddr(&addr.to_string()), Ok(addr), "{text:?}");
        }
    }
}
