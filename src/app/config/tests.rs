//! Options in ordinary spellings give the configuration of the clean ones.

use warren_model::Room;

use crate::app::{
    cli::{Mode, NodeOptions, node_grammar},
    config::config_of,
};

const PEER: &str = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN";

/// What the options with values come to.
fn read(option: &str, value: &str) -> Result<String, String> {
    let mode = if option.starts_with("circuit") { Mode::Relay } else { Mode::Run };
    let words = [format!("--{option}"), value.replace("PEER", PEER)];
    let given = node_grammar(mode).parse(&[&words[0], &words[1]]).map_err(|e| format!("{e:?}"))?;
    let c = config_of(NodeOptions::given(mode, &given.own)).map_err(|e| e.to_string())?;
    let addresses =
        (c.bootstrap, c.listen, c.external, c.relays, c.stun_servers, c.mainline, c.web, c.metrics);
    let permissions = (c.deny, c.file_rules, c.tunnels, c.forwards, c.relay_limits, c.lan);
    Ok(format!("{:?}", (addresses, permissions, c.keep, c.disk, c.rooms, c.dht, c.history)))
}

#[test]
fn each_spelling_gives_the_result_of_the_clean_one() {
    let inbox = format!("from PEER to {}/in box", std::env::var("HOME").expect("a home"));
    let rows: &[(&str, &str, &[&str])] = &[
        ("keep-bytes", "48M", &["48MB", "48m", "48MiB", "48 M", "50331648"]),
        ("keep", "150m", &["2h30m", "2.5h", "2,5 H", "150min"]),
        ("keep", "14d", &["2w", "14 days", "336 h", "336H"]),
        ("keep", "730d", &["2y", "2 years"]),
        ("keep-disk", "1536M", &["1.5 GB"]),
        ("sync", "lazy", &["Lazy "]),
        ("keep", "off", &["Off "]),
        ("accept-files", "2560M from PEER", &["2.5G from PEER", "2560 MB\u{a0}FROM  <PEER>"]),
        ("accept-files", &inbox, &["from PEER to ~/in box", "PEER To \"~/in box\""]),
        ("allow-files", "from PEER", &["PEER"]),
        ("allow-files", "from room to", &["Room to"]),
        ("allow-forward", "53/udp from PEER", &[":53/UDP\tFrom /p2p/PEER"]),
        ("forward", "2222 PEER:22", &["localhost:2222\t“PEER”:22."]),
        ("operator", "PEER", &["`PEER`"]),
        ("deny", "PEER", &["PEER ", "/p2p/PEER"]),
        ("bootstrap", "/ip4/192.0.2.9/tcp/77", &["192.0.2.9:77", " /ip4/192.0.2.9/tcp/77 "]),
        ("bootstrap", "/ip4/192.0.2.9/tcp/77", &["/IP4/192.0.2.9/TCP/77", "/ip4/192.0.2.9/tcp/77/"]),
        ("bootstrap", "/dns/pi.example.org/tcp/4001", &["pi.example.org"]),
        ("relay", "/ip6/2001:db8::1/tcp/77/p2p/PEER", &["[2001:db8::1]:77/p2p/PEER"]),
        ("listen", "/ip4/0.0.0.0/tcp/77", &["77", "0.0.0.0:77"]),
        ("stun-server", "pi.example.org:3478", &["stun:pi.example.org", " pi.example.org "]),
        ("mainline-node", "pi.example.org:77", &["udp://pi.example.org:77"]),
        ("web", "127.0.0.1:8090", &["8090", ":8090", "localhost:8090", "http://127.0.0.1:8090/"]),
        ("circuit-mib", "2048", &["2 GB"]),
        ("circuit-minutes", "90", &["1.5h"]),
        ("lan", "10.0.0.0/8", &[" 10.0.0.0/8,"]),
        ("dht", "off", &["OFF"]),
        ("room", "attic", &[" attic\u{200b}"]),
        ("history", "/srv/a b", &["“/srv/a b”"]),
    ];
    for (option, clean, others) in rows {
        let meant = read(option, clean).expect(clean);
        for other in *others {
            assert_eq!(read(option, other).as_ref(), Ok(&meant), "{option} {other}");
        }
    }
}

#[test]
fn an_ambiguous_value_is_quoted_with_what_to_write() {
    for (option, value, advice) in [
        ("keep-bytes", "1,024K", "1500 or 1.5"),
        ("keep-bytes", "64", "as 4M"),
        ("keep-disk", "500", "as 500M"),
        ("keep-disk", "4K", "from 1M"),
        ("sync", "never", "always or lazy"),
        ("keep", "1M", "min or d"),
        ("bootstrap", "2001:db8::1:4001", "[ ]"),
        ("bootstrap", "pi", "needs its port"),
        ("circuit-minutes", "90s", "whole number"),
    ] {
        let error = read(option, value).expect_err(value);
        assert!(error.contains(&format!("'{value}'")) && error.contains(advice), "{error}");
    }
}

#[test]
fn a_host_name_in_a_file_finds_the_address_of_the_page_in_another_line() {
    let hosts = |text: &str| {
        warren_net::internal::fuzzing::with_file("conf", text.as_bytes(), |dir| {
            let config = Some(dir.join("conf").display().to_string());
            let read = config_of(NodeOptions { config, ..NodeOptions::new(Mode::Run) });
            read.map(|config| config.web_hosts.len()).map_err(|e| e.to_string())
        })
    };
    assert_eq!(hosts("web-host pi.local\nweb 8080\nweb-host https://chat.example.org\n"), Ok(2));
    for (text, hint) in [("web-host pi.local\n", "needs --web"), ("web-host a/b\nweb 8080\n", "'a/b'")] {
        assert!(
            hosts(text).is_err_and(|why| why.contains("line 1") && why.contains(hint)),
            "{:?}",
            hosts(text)
        );
    }
}

#[test]
fn the_public_stun_servers_have_one_name() {
    let stun_server = ["public", "public:1"].map(String::from).to_vec();
    let config = config_of(NodeOptions { stun_server, ..NodeOptions::default() }).expect("valid");
    let names: Vec<_> = config.stun_servers.iter().map(ToString::to_string).collect();
    assert_eq!(names, ["stun.l.google.com:19302", "global.stun.twilio.com:3478", "public:1"]);
}

/// `warren:den` is an invitation without an address, and a private one that is cut short looks the same.
/// Neither must lead to a public room that has the whole value as its name.
#[test]
fn a_room_whose_name_begins_like_an_invitation_is_named_by_an_invitation() {
    let room = ["warren:den", "warren:warren:x"].map(String::from).to_vec();
    let config = config_of(NodeOptions { room, ..NodeOptions::default() }).expect("valid");
    assert_eq!(config.rooms.iter().map(Room::as_str).collect::<Vec<_>>(), ["den", "warren:x"]);
}
