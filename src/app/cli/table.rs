//! The table of options of `warren run` and `warren relay`, in the order of their help.
//!
//! The doc comments are the help texts. `spec.rs` explains the methods in a row, and `options.rs` interprets
//! the table.

use warren_engine::settings::common::CommonSettings;
use warren_model::features;

use super::{
    parser::{options, parser},
    spec::{Field, Mode, Spec, switch, value},
};

options! {
    ["Common options"]

    /// port to listen on, at all interfaces (default: 4001)
    port: Option<String> = value("port").short('p').only(Mode::Relay).everyday();

    /// room to join, or an invitation; may be repeated, typed lines go to the first (default: the remembered rooms, or
    /// lobby; none for a relay or with --mqtt)
    room: Vec<String> = value("name").short('c').reloads().everyday().needs(features::ROOMS);

    /// nickname (default: the remembered one, or the end of the peer ID)
    nick: Option<String> = value("name").reloads().everyday();

    /// address of a peer to connect and reconnect to; may be repeated
    bootstrap: Vec<String> = value("multiaddr").short('b').reloads().everyday();

    /// serve the node's web page there, as 127.0.0.1:8080; the page shows and controls this node (default: none)
    web: Option<String> = value("addr").needs(features::WEB).everyday();

    /// host name of that page, as raspberrypi.local, or the URL of a proxy in front of it; may be repeated
    web_host: Vec<String> = value("name").needs(features::WEB);

    /// let that page pair and grant permissions from other machines, too (default: only from loopback)
    web_grants: bool = switch().needs(features::PAIRING).needs(features::ROOMS);

    /// run as a service, until a signal stops the node; standard input is not read
    no_stdin: bool = switch().everyday();

    /// print no messages, as where standard output goes to a shared log
    no_stdout: bool = switch();

    /// keep nickname, rooms and conversation over restarts (default: only at a terminal)
    remember: bool = switch().only(Mode::Run).needs(features::HISTORY).everyday();

    /// do not keep or use them, even at a terminal
    no_remember: bool = switch().only(Mode::Run);

    /// directory for persistent state (default: $XDG_STATE_HOME/warren or ~/.local/state/warren; with --identity, beside
    /// that file)
    state_dir: Option<String> = value("dir").everyday();

    /// file with more options, one a line as `room home`; the command line overrides its values (default of `warren run` in the full build:
    /// ~/.config/warren/warren.conf, if it exists)
    config: Option<String> = value("file").everyday();

    /// check the options, the configuration file and (unless the build is minimal) its paths, report what is wrong, and exit
    check: bool = switch();

    /// sentence about a setting that the script of a service has left out, to show as a fault; may be repeated
    skipped: Vec<String> = value("text").reloads().needs(features::CONTROL);

    ["Limits of the relay"]

    /// reservations at once, one per peer (default: 256 to 4096, by the memory; fewer if the limit of open files is low)
    max_reservations: Option<String> = value("n").only(Mode::Relay).reloads().needs(features::RELAY_SERVER);

    /// circuits through this relay at once (default: 64 to 1024, by the memory; fewer if the limit of open files is low)
    max_circuits: Option<String> = value("n").only(Mode::Relay).reloads().needs(features::RELAY_SERVER);

    /// circuits from one peer at once, and as many to one peer (default: 16)
    max_circuits_per_peer: Option<String> = value("n").only(Mode::Relay).reloads().needs(features::RELAY_SERVER);

    /// longest duration of a circuit (default: 360 minutes); 10080 means no limit
    circuit_minutes: Option<String> = value("minutes").only(Mode::Relay).reloads().needs(features::RELAY_SERVER);

    /// most data that a circuit carries in each direction (default: 64 MiB); 1048576 means no limit
    circuit_mib: Option<String> = value("mib").only(Mode::Relay).reloads().needs(features::RELAY_SERVER);

    /// data that the circuits of one network (an IPv4 /24, an IPv6 /48) carry in an hour; after that they are slow, and
    /// carry chat; members and contacts get more (default: 128 MiB)
    network_mib: Option<String> = value("mib").only(Mode::Relay).reloads().needs(features::RELAY_SERVER);

    ["Rooms and messages"]

    /// join private rooms only: the lobby is not joined, and any other name is an error
    no_public_rooms: bool = switch().needs(features::ROOMS);

    /// file with rooms and invitations, one a line; it keeps the keys of private rooms out of a configuration that
    /// others can read
    room_file: Option<String> = value("path").reloads().needs(features::ROOMS);

    /// how long to keep messages, as 72h, 90d or forever; retained ones stay; members that were away fetch them; even off keeps them
    /// for 2 minutes, to bridge a broken connection (default: 72h, or what the history on disk had before; a node
    /// that remembers keeps the chat of private rooms for ever)
    keep: Option<String> = value("time").everyday().needs(features::ROOMS);

    /// memory for the history of rooms, as 4M or 512K (default: a 32nd of the memory, from 4M to 256M)
    keep_bytes: Option<String> = value("size").needs(features::ROOMS);

    /// store the history of rooms in this directory (default: the state directory if the node remembers or is an MQTT broker, and otherwise only memory)
    history: Option<String> = value("dir").needs(features::HISTORY).everyday();

    /// disk space for the history, as 500M or 20G; large values may take as much again (default: as before, or 1G; less in a tmpfs)
    keep_disk: Option<String> = value("size").needs(features::HISTORY);

    /// always: store each message before acknowledging it; lazy: write within 10 minutes, to spare flash (default: lazy
    /// on a router's own flash, else always)
    sync: Option<String> = value("when").one_of("always lazy").needs(features::HISTORY);

    /// room in which texts that are ready together share a signature, as data does; may be repeated
    batch_texts: Vec<String> = value("name").only(Mode::Run).needs(features::ROOMS);

    /// multiaddr with /p2p/PEER of your own node that holds direct messages while this one is away; see --mailbox-for
    mailbox: Option<String> = value("multiaddr").only(Mode::Run).needs(CommonSettings::MAILBOX);

    /// peer ID of a node whose direct messages this one holds, sealed, while that is away; may be repeated
    mailbox_for: Vec<String> = value("peer").needs(features::MAIL);

    /// do not send or show typing marks
    no_typing: bool = switch().only(Mode::Run).needs(features::ROOMS);

    /// members of a room with which this node exchanges its messages, from 2 to 9: fewer spare a narrow uplink, more
    /// bear more failures at once (default: 5)
    mesh_degree: Option<String> = value("n").needs(features::ROOMS);

    /// send bare text in StrictSign gossipsub messages, to chat with other libp2p programs
    plain: bool = switch().only(Mode::Run).needs(features::ROOMS);

    ["What peers may do"]

    /// peer ID of a peer that may connect; may be repeated. Then only these may, and the bootstrap peers, relays,
    /// inviters and mailbox that are named (default: all)
    allow: Vec<String> = value("peer").reloads().needs(features::MODERATION);

    /// peer ID of a peer to refuse: no connection with it, and nothing that it writes is shown, remembered or
    /// forwarded; may be repeated
    deny: Vec<String> = value("peer").reloads().needs(features::MODERATION);

    /// messages or MQTT batches a second accepted per author on average; more are not shown, remembered or forwarded
    /// (default: no limit)
    author_rate: Option<String> = value("n").reloads().needs(features::MODERATION).needs(features::ROOMS);

    /// notice within this time, as 5s, that another member with the same value has failed; it costs idle traffic
    offline_after: Option<String> = value("time").needs(features::PULSE);

    /// peer that may offer files, which wait for acceptance, as `[SIZE] from PEER [to DIR]`; PEER can be 'room
    /// NAME'; may be repeated (default: contacts and members of private rooms; of any size; to `files` in the state
    /// directory)
    allow_files: Vec<String> = value("rule").only(Mode::Run).reloads().needs(features::TRANSFERS);

    /// as --allow-files, but the files are accepted at once: '100M from PEER to /srv/inbox'; may be repeated
    accept_files: Vec<String> = value("rule").only(Mode::Run).reloads().needs(features::TRANSFERS);

    /// port to which a peer may connect through this node, as '22 from PEER', '53/udp from room NAME' for the members
    /// of a private room, or '192.168.1.9:80 from PEER' beyond loopback; may be repeated
    allow_forward: Vec<String> = value("rule").reloads().needs(features::FORWARD);

    /// domain of this home, as lan.example.net, whose names a peer's proxy may ask for besides local names and
    /// those of this machine's search domain; may be repeated
    lan_domain: Vec<String> = value("domain").reloads().needs(features::FORWARD);

    /// local port that leads to a port of a peer, as with `warren forward`: '2222 PEER:22' or '5000 PEER:nas.lan:5000', where PEER is a contact or
    /// a peer ID; may be repeated
    forward: Vec<String> = value("ports").reloads().needs(features::FORWARD);

    /// SOCKS5 and HTTP proxy into the network of a peer: '1080 PEER' for the node's user and root, '1080 PEER all-users',
    /// or '192.168.2.1:1080 PEER from 192.168.2.0/24' for a network; may be repeated
    socks: Vec<String> = value("proxy").reloads().needs(features::FORWARD);

    /// peer ID of a peer that may control this node with `warren ctl --peer` and read its metrics, or 'room NAME' for
    /// the members of a private room; may be repeated
    operator: Vec<String> = value("peer").reloads().needs(features::FLEET);

    /// peer that may run any program on this machine with `warren exec`, or 'room NAME' for the members of a private
    /// room; may be repeated
    allow_exec: Vec<String> = value("peer").reloads().needs(features::EXEC);

    /// do not run those programs as the node's user; they run only while `warren runner` does
    no_runner: bool = switch().needs(features::EXEC);

    /// folder, file or device that jobs see besides this machine's system and devices; may be repeated
    share_with_jobs: Vec<String> = value("path").needs(features::EXEC);

    /// let jobs see and do all that their user can, also use sudo and read the node's key (default: jobs are confined)
    unconfined_jobs: bool = switch().needs(features::EXEC);

    /// kill a job after this time, which includes its upload, or off (default: 6h)
    max_job_time: Option<String> = value("time").reloads().needs(features::EXEC);

    /// end a `warren hold` of this machine after this time, or off (default: 12h)
    max_hold_time: Option<String> = value("time").reloads().needs(features::EXEC);

    /// site whose pages may connect by WebSocket, as `https://example.org`; may be repeated (default: only pages from
    /// localhost, private addresses and the node's own; with --mqtt-users, any for MQTT)
    allow_origin: Vec<String> = value("origin").needs(features::WEBSOCKET);

    ["Programs and monitoring"]

    /// read commands and print events as JSON lines; they use standard input and output
    json: bool = switch().everyday();

    /// hide messages from before the start, and missed ones older than two minutes; for bots, on standard output and in the
    /// control socket's events
    live: bool = switch().needs(features::ROOMS);

    /// obey slash commands and invitations in piped input, as at a terminal (default: each line is a message)
    piped_commands: bool = switch().only(Mode::Run).needs(features::ROOMS);

    /// text to send once to the first room, as soon as another member is there; may be repeated
    publish: Vec<String> = value("text").only(Mode::Run).needs(features::ROOMS);

    /// path of the Unix socket for `warren ctl` and other programs that control this node, or off (default:
    /// $RUNTIME_DIRECTORY/control under systemd, $XDG_RUNTIME_DIR/warren/control, or control in the state directory)
    control: Option<String> = value("path").needs(features::CONTROL);

    /// IP address and port at which to serve metrics for Prometheus, as 127.0.0.1:9464 (default: none)
    metrics: Option<String> = value("addr").needs(features::METRICS);

    /// peer ID of a node for `warren ctl --all`, `warren exec` and /fleet at --metrics, or 'room NAME' for the members of a
    /// private room; may be repeated (default: the members of all rooms, for which `ctl --all` has only a few commands;
    /// for `exec`, those of the only private room)
    fleet: Vec<String> = value("peer").reloads().needs(features::ROOM_CONTROL);

    /// label by which `warren exec` and `warren ask --any` select this node; may be repeated
    tag: Vec<String> = value("tag").reloads().needs(features::EXEC);

    ["MQTT"]

    /// serve MQTT there, as 127.0.0.1:1883; also over WebSocket (default: none)
    mqtt: Option<String> = value("addr").only(Mode::Run).needs(features::MQTT).everyday();

    /// private room whose subjects are the topics of MQTT
    mqtt_room: Option<String> = value("name").only(Mode::Run).needs(features::MQTT).everyday();

    /// file with the users of MQTT, from mosquitto_passwd; needed beyond loopback
    mqtt_users: Option<String> = value("file").only(Mode::Run).reloads().needs(features::MQTT);

    /// file with the topics that each user may read and write, as mosquitto's acl_file (default: all)
    mqtt_acl: Option<String> = value("file").only(Mode::Run).reloads().needs(features::MQTT);

    /// PEM file with a certificate on P-256 and its issuers: MQTT is then served over TLS 1.3 only
    mqtt_cert: Option<String> = value("file").only(Mode::Run).needs(features::QUIC).needs(features::ROOMS);

    /// PEM file with the key of that certificate
    mqtt_key: Option<String> = value("file").only(Mode::Run).needs(features::QUIC).needs(features::ROOMS);

    /// give persistent MQTT sessions a late message even after a later one of its author and topic
    mqtt_late: bool = switch().only(Mode::Run).needs(features::MQTT);

    /// at a leaf, publish each MQTT topic as NAME/topic, and deliver to/NAME/topic and all/topic as that topic
    mqtt_site: bool = switch().only(Mode::Run).needs(features::LEAVES);

    /// allow a public room for MQTT
    mqtt_public: bool = switch().only(Mode::Run).needs(features::MQTT);

    ["Finding and reaching peers"]

    /// find peers in other homes by BitTorrent's public DHT; two homes then rarely need a relay, but the nodes of that
    /// mainline DHT see this machine's IP address
    mainline: bool = switch().needs(features::MAINLINE).everyday();

    /// node by which to enter that DHT instead of the built-in ones; implies --mainline; may be repeated
    mainline_node: Vec<String> = value("host:port").needs(features::MAINLINE);

    /// relay at which to make a reservation while peers cannot dial this node, unless it is a leaf; may be repeated (default: relays among
    /// the connected peers)
    relay: Vec<String> = value("multiaddr").short('r').only(Mode::Run).reloads();

    /// STUN server to ask besides the relays and bootstrap peers, as host or host:port, or 'public' for those of Google
    /// and Twilio; may be repeated
    stun_server: Vec<String> = value("host:port").only(Mode::Run).reloads().needs(features::STUN);

    /// external address at which peers can dial this node, for a relay also with /wss behind a proxy; may be repeated
    external: Vec<String> = value("multiaddr");

    /// local network in addition to those of the interfaces, as 10.42.0.0/16: private addresses in it are dialled, too;
    /// may be repeated
    lan: Vec<String> = value("cidr").reloads();

    /// DHT in which the members of a room find each other: private (only warren nodes, default), public (the DHT of
    /// IPFS; not for a relay) or off
    dht: Option<String> = value("which").one_of("private public off").needs(features::KAD);

    /// do not use mDNS to find peers on the local network, nor to announce this node there
    no_mdns: bool = switch();

    /// use mDNS only on this interface; may be repeated (default: all)
    mdns_interface: Vec<String> = value("name").needs(features::MDNS);

    /// dial only the peers that options, invitations and commands name; others can still connect to this node
    no_discovery: bool = switch();

    /// do not request port mappings from the home router (PCP, NAT-PMP, UPnP)
    no_portmap: bool = switch();

    /// relay for the members of private rooms and for contacts without a quota, and serve STUN; peers have to be able to
    /// dial this node
    relay_members: bool = switch().only(Mode::Run).needs(features::FAMILY_RELAY);

    /// do not relay for the members of private rooms, as a node that peers can dial otherwise does
    no_relaying: bool = switch().only(Mode::Run).needs(CommonSettings::RELAYING);

    /// send less while idle, as on a SIM card; the node notices a dead link later, and is found more slowly
    metered: bool = switch().only(Mode::Run).everyday();

    ["Sockets"]

    /// address to listen on; may be repeated (default: all interfaces, at the --port of a relay or at a free port, which the full build derives from its key)
    listen: Vec<String> = value("multiaddr").short('l');

    /// UDP port for QUIC, STUN and hole punching (default: a free one, which the full build derives from its key)
    udp_port: Option<String> = value("port").only(Mode::Run).needs(features::QUIC);

    /// use TCP only: no QUIC, no STUN, no UDP hole punching
    tcp_only: bool = switch().only(Mode::Run);

    /// the same as --tcp-only
    disable_udp: bool = switch().only(Mode::Run).hidden();

    /// use QUIC only
    quic_only: bool = switch().only(Mode::Run).needs(features::QUIC);

    /// do not listen on IPv6, except at addresses given with --listen
    no_ipv6: bool = switch();

    // This option has no effect, but the manual shows it.
    /// listen on IPv6, too (the default)
    ipv6: bool = switch().only(Mode::Relay).hidden();

    ["Identity"]

    /// key file; created if it is missing (default: identity.key in the state directory)
    identity: Option<String> = value("path");

    /// also write the key to this file
    identity_out: Option<String> = value("path");

    /// derive the key from a number, as anyone can; for tests only
    secret_key_seed: Option<String> = value("n").hidden();

    ["Log"]

    /// format of log lines: full (level and module), timed (the same after a timestamp), plain (for syslog) or journal
    /// (default: journal under systemd, otherwise full)
    log_format: Option<String> = value("kind").one_of("full timed plain journal").reloads();

    /// log more to standard error: -v info, -vv debug, -vvv trace; RUST_LOG takes precedence
    verbose: u8 = switch().short('v').reloads().everyday();
}
