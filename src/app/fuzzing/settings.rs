//! Fuzz targets for command lines, configuration files and single values.
//!
//! The functions come in pairs. The first parses an input, and returns whether it was accepted. The second,
//! named in the plural, returns valid inputs as seeds.

use warren_base::{base64, files::os_text};
use warren_engine::settings::sites::web_hosts;
use warren_model::{
    Invitation, Nick, Pattern, PeerName, Permission, Port, Room, Subject, code::Code, cursor::Cursor,
    grantee::Grantee, redaction::hide_secrets, spelling, words::Words,
};
use warren_net::internal::{
    fuzzing::{round_trip, texts, value, with_file},
    scope::Prefix,
    server_name::ServerName,
};
use warren_rooms::Bookmark;
use warren_tunnels::Service;

use crate::app::{
    cli::{self, Mode, NodeOptions, Publish, Ssh},
    config::file::{ConfigFile, room_file},
    frontend::{commands, fuzzing::INVITATION},
};

/// Parses the input as a command line whose words are separated by spaces.
pub(super) fn command_line(input: &[u8]) -> bool {
    let given: Vec<String> = String::from_utf8_lossy(input).split(' ').map(String::from).collect();
    let split = cli::split(&given);
    let words: Vec<&str> = split.iter().map(String::as_str).collect();
    let mut grammars = commands::grammars();
    grammars.extend([cli::node_grammar(Mode::Run), Publish::GRAMMAR, Ssh::GRAMMAR]);
    grammars.iter().any(|grammar| words[0] == grammar.name && grammar.parse(&words[1..]).is_ok())
}

pub(super) fn command_lines() -> Vec<Vec<u8>> {
    texts(&[
        "run -vv --room=den --history ~/h",
        "pub --file - den -- -1",
        "ssh -p 22 --mainline pi ls",
        "msg --wait 3 bob hi",
    ])
}

/// Reads the input as the files of `--config` and `--room-file`. Each line is checked alone, so no file that it names is read.
pub(super) fn configuration(input: &[u8]) -> bool {
    with_file("file", input, |dir| {
        let path = os_text::encode(dir.join("file"));
        let is_valid = |mode| {
            ConfigFile::read(&NodeOptions { config: Some(path.clone()), ..NodeOptions::new(mode) }).is_ok()
        };
        is_valid(Mode::Run) | is_valid(Mode::Relay) | room_file(&path).is_ok()
    })
}

pub(super) fn configurations() -> Vec<Vec<u8>> {
    let mut files = texts(&[
        "room = den # at home\nnick: \"Ada L\"\nNO_MDNS\nverbose 2\nkeep 1h30m\nkeep-bytes 1.5 MB\n",
        "bootstrap quic://192.0.2.7:4001\nlisten 4001\nlan 10.42.0.0/16\nstun-server a.example\nweb *:8080\n",
        "allow-forward 53/udp from room den\nforward 2222 PEER:22\naccept-files 100M from PEER to /srv\n",
        "port 4001\ncircuit-mib 8\ncircuit-minutes 2h\nallow-origin https://example.org\n",
        "lan-domain *.Home.example.net.\n",
        "web 8080\nweb-host https://chat.example.org\n",
        "history /srv/history\nkeep-disk 2G\nsync lazy\nkeep forever\nmetered\n",
        &format!("den\n{INVITATION}\n"),
    ]);
    files.push("\u{feff}room den\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect());
    files
}

/// Reads the input as each kind of value. A value that warren also writes must survive a round trip.
pub(super) fn word(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    assert_eq!(base64::decode(&base64::encode(input)).as_deref(), Some(input));
    assert!(Words::new(&text).are_in(text.as_bytes()));
    let kinds = [
        value::<Invitation>(input),
        value::<Code>(input),
        value::<Cursor>(input),
        value::<Subject>(input),
        value::<Pattern>(input),
        value::<Room>(input),
        value::<Nick>(input),
        value::<Permission>(input),
        value::<Grantee>(input),
        value::<Port>(input),
        value::<Service>(input),
        value::<ServerName>(input),
        round_trip(input, &|bytes| Some(Bookmark::decode(str::from_utf8(bytes).ok()?)?.encode().into())),
        text.parse::<PeerName>().is_ok(),
        text.parse::<Prefix>().is_ok(),
        spelling::size(&text, 1).is_some(),
        spelling::time(&text, 1000).is_some(),
        spelling::socket(&text).is_some(),
        spelling::multiaddr(&text).is_ok(),
        web_hosts(&[text.to_string()], true).is_ok(),
        hide_secrets(&text) != text,
    ];
    kinds.contains(&true)
}

pub(super) fn words() -> Vec<Vec<u8>> {
    let mut words = texts(&[
        INVITATION,
        &format!("http://192.0.2.1/peer#{}", INVITATION.replace('#', "%23")),
        &Code::new([7; _]).to_string(),
        &Bookmark::before(5).encode(),
    ]);
    words.extend(texts(&[
        "7 4.9.1.1f",
        "a/+/#",
        "room den",
        "PEER",
        "[::1]:53/udp",
        "10.0.0.0/8",
        "/lan/nas.fritz.box:80",
        "/dns/nas.example.net:22",
        "1.5 MB",
        "1h30m",
    ]));
    words.extend(texts(&["quic://a.example:4001", "https://[2001:db8::1]:8443/"]));
    words
}
