use data_encoding::HEXLOWER;
use fastrand::Rng;
use libp2p::PeerId;
use warren_base::base64;

use super::*;

#[test]
fn names_addresses_and_advice_stay_readable() {
    let peer = PeerId::random();
    for text in [
        "not in room '#Android'; A peer said #1, and warren: #2",
        "rpi4b-lab2-node1, stm32f407g-disc1 and ESP32-S3-DevKitC-1 have IPv4 UPnP mDNS with TCP DHT over QUIC",
        "cannot read '/media/ada/3f2b1c4d-9a1b-4c2d-8e3f-0a1b2c3d4e5f/MyHoliday2024/IMG_20240101_123456.jpg'",
        "'/tmp/tmp.Xk3PqZ9aBc/armv7-unknown-linux-musleabihf/deps/app-1f2e3d4c5b6a7f80' has ended",
        "cannot send '8F3A2B1C-9D4E-4F6A-B7C8-1A2B3C4D5E6F.JPG' or 'SCAN-2024-0612-0001.pdf'",
        "ConnectionClosedByRemotePeer at 2027-01-10T01:22:29Z from [2001:db8:85a3:8d3:1319:8a2e:370:7348]:4001",
        &format!(
            "/ip4/192.0.2.1/udp/1/quic-v1/certhash/uEiDDq4_xNyDorZBH3TlGazyJdOWSwvo4PUo5YHFMrvDE8g/p2p/{peer}"
        ),
        "'16Uiu2HAmVq3Zk9XbT7' is not a peer ID; ada (…RzfL4S) is 'ada@pi' with 'arch=arm'",
        "write http://HOST:PORT or http://USER:PASSWORD@HOST:PORT; metrics are at http://[::1]:9100/metrics",
        "when eth0 goes away, IMG_1234-IMG_1235 is on home-rpi4-test-node as iPhone15ProMax",
        "--env is not like NAME or NAME=VALUE; run XDG_STATE_HOME=/srv warren up",
    ] {
        assert_eq!(hide_secrets(text), text);
    }
}

#[test]
fn an_error_still_shows_which_input_it_means() {
    for (input, shown) in [
        ("warren:den#KEY", "warren:den#…"),
        ("Warren:a%23b?p&a=x%23KEY", "Warren:a%23b?…"),
        ("http://admin:tulip@nas.lan:81/", "http://…@nas.lan:81/"),
        ("http://admin:it's a p@ss@[fd00::1]:81", "http://…@[fd00::1]:81"),
        ("http://admin:tu/lip@nas.lan", "http://…"),
        ("http://admin:tulip", "http://admin:…"),
        ("https://hub.lan/api/webhook/tulip", "https://hub.lan/…"),
        ("admin:tulip@nas.lan", "…@nas.lan"),
        ("tulip@nas:22", "…@nas:22"),
        ("nas.lan/?token=tulip", "nas.lan/?…"),
        ("API_KEY=red tulip", "API_KEY=…"),
        ("/srv/API_KEY=tulip", "/srv/API_KEY=…"),
        ("/srv/https:/hub.lan/tulip", "/srv/https:/hub.lan/…"),
        ("K7QD-M2XW-9HTF-4BNS", "…"),
        ("peer k7qd m2xw 9htf 4bn is", "… is"),
    ] {
        assert_eq!(hide_secrets(&format!("--room '{input}' is wrong")), format!("--room '{shown}' is wrong"));
        assert_eq!(excerpt(input, 64), shown);
    }
    assert_eq!(excerpt("admin:tulip@nas.lan", 5), "…@nas…");
}

/// Returns how many of 2,000 random secrets are not hidden whole.
fn misses(secret: impl Fn(&mut Rng) -> String) -> usize {
    let mut rng = Rng::with_seed(1);
    let is_shown = |secret: &String| hide_secrets(secret).contains(|c: char| c.is_ascii_alphanumeric());
    std::iter::repeat_with(|| secret(&mut rng)).take(2000).filter(is_shown).count()
}

fn bytes(rng: &mut Rng, count: usize) -> Vec<u8> {
    std::iter::repeat_with(|| rng.u8(..)).take(count).collect()
}

fn mistyped_code(rng: &mut Rng) -> String {
    let mut code = Code::new([(); 16].map(|()| rng.u8(..))).to_string();
    code.remove(rng.usize(..code.len()));
    code
}

#[test]
fn random_characters_are_hidden_without_their_context_or_checksum() {
    let never = [
        misses(|rng| base64::encode_url(&bytes(rng, 54))),
        misses(|rng| base64::encode_url(&bytes(rng, 30))),
        misses(|rng| HEXLOWER.encode(&bytes(rng, 20))),
    ];
    let seldom = [
        misses(|rng| base64::encode_url(&bytes(rng, 18))),
        misses(mistyped_code),
        misses(|rng| mistyped_code(rng).replace('-', " ")),
    ];
    assert!(never == [0; 3] && seldom.iter().all(|count| *count <= 20), "{never:?} {seldom:?}");
}

#[test]
fn any_text_is_taken() {
    let parts =
        ["warren:", "?", "#", "%23", "é", "…", "\n> ", "'", " ", "(", "://", ":", "@", "K=", "Xk3PqZ9a"];
    let mut rng = Rng::with_seed(2);
    for _ in 0..5000 {
        let text: String = (0..rng.usize(..12)).map(|_| parts[rng.usize(..parts.len())]).collect();
        assert!(!hide_secrets(&text).contains("Xk3PqZ9aXk3PqZ9a"), "{text}");
        assert!(excerpt(&text, 5).chars().count() <= 6, "{text}");
    }
}
