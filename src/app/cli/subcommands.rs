//! Declares the options and operands of the subcommands other than `run` and `relay`.
//!
//! The doc comments inside `arguments!` are the help texts. The fields hold the words as the user gave them.
//! The subcommands of `warren ctl` are declared in `frontend/commands/table.rs` instead.

use warren_model::features;

use super::{
    grammar::{Group, arguments, subcommand},
    parser::parser,
    spec::{operand, switch, value},
};

/// Like `arguments!`, for a command that uses a node. `..NODE_OPTIONS;` expands to the options that select the
/// running node, and `..PEER_OPTIONS;` to those by which a node that the command runs itself finds peers.
macro_rules! node_arguments {
    (
        $(#[doc = $about:literal])+ struct $name:ident = $grammar:expr;
        $($(#[doc = $help:literal])+ $field:ident: $type:ident $(<$inner:ident>)? = $($call:ident $with:tt).+;)*
        ..PEER_OPTIONS;
        $($later:tt)*
    ) => {
        node_arguments! {
            $(#[doc = $about])+ struct $name = $grammar;
            $($(#[doc = $help])+ $field: $type $(<$inner>)? = $($call $with).+;)*

            /// address of a peer to connect to; may be repeated
            bootstrap: Vec<String> = value("multiaddr");

            /// if this command runs a node, find peers through BitTorrent's mainline DHT
            mainline: bool = switch().needs(features::MAINLINE);

            /// the same, by this node of the DHT instead of the built-in ones; may be repeated
            mainline_node: Vec<String> = value("host:port").needs(features::MAINLINE);

            $($later)*
        }
    };
    (
        $(#[doc = $about:literal])+ struct $name:ident = $grammar:expr;
        $($(#[doc = $help:literal])+ $field:ident: $type:ident $(<$inner:ident>)? = $($call:ident $with:tt).+;)*
        ..NODE_OPTIONS;
        $($later:tt)*
    ) => {
        arguments! {
            $(#[doc = $about])+ struct $name = $grammar;
            $($(#[doc = $help])+ $field: $type $(<$inner>)? = $($call $with).+;)*

            /// the node's socket (default: as for `warren status`)
            control: Option<String> = value("path");

            /// the state directory of the node that is meant
            state_dir: Option<String> = value("dir");

            $($later)*
        }
    };
}

arguments! {
    /// Run this machine's node as a service. It remembers its rooms, and joins no public one unless configured to. With sudo, it
    /// uses an installed system service, and otherwise a user service. Two homes meet through a relay or the DHT. The
    /// command can be repeated.
    struct Up = subcommand("up").with_help_word().needs(features::PAIRING);

    /// the name that others see (default: the host's name)
    nick: Option<String> = value("name").everyday();

    /// a relay that both homes use, as home.example.net; may be repeated
    bootstrap: Vec<String> = value("host").everyday();

    /// be that relay for members and contacts, under this public name; TCP and UDP port 4001 have to lead here
    relay_members: Option<String> = value("host").needs(features::FAMILY_RELAY).everyday();

    /// meet in BitTorrent's DHT, without being asked
    mainline: bool = switch().needs(features::MAINLINE).everyday();

    /// the same, by this node of the DHT; may be repeated
    mainline_node: Vec<String> = value("host:port").needs(features::MAINLINE);

    /// label by which 'warren exec' selects this machine; may be repeated
    tag: Vec<String> = value("tag").needs(features::EXEC);

    /// directory for persistent state, if not the usual one
    state_dir: Option<String> = value("dir");

    /// print JSON
    json: bool = switch();

    /// what 'warren invite' has printed on the other machine, in quotes, or the code of 'warren pair'
    invitation: Vec<String> = operand();
}

arguments! {
    /// Stop the service of 'warren up', also for the next boot. Nothing is deleted.
    struct Down = subcommand("down").with_help_word().needs(features::PAIRING);

    /// do not ask if that ends this session
    yes: bool = switch();

    /// the state directory of the node that is meant
    state_dir: Option<String> = value("dir");

    /// print JSON
    json: bool = switch();
}

arguments! {
    /// Restart the service of 'warren up'. The command returns when the node answers again.
    struct Restart = subcommand("restart").with_help_word().needs(features::PAIRING);

    /// the state directory of the node that is meant
    state_dir: Option<String> = value("dir");

    /// print JSON
    json: bool = switch();
}

arguments! {
    /// Print the log of the service of 'warren up'.
    struct Logs = subcommand("logs").with_help_word().needs(features::PAIRING);

    /// also print new lines, until interrupted
    follow: bool = switch().short('f');

    /// how many lines, the latest ones (default: 50)
    lines: Option<String> = value("n").short('n');

    /// the state directory of the node that is meant
    state_dir: Option<String> = value("dir");
}

arguments! {
    /// Examine the network of this machine: its addresses, its NAT and its router, and which peers it can reach directly.
    struct Nat = subcommand("nat").with_help_word();

    /// STUN server, as host or host:port, or 'public' for those of Google and Twilio; may be repeated
    stun_server: Vec<String> = value("host:port");

    /// relay (only relays serve STUN), as /ip4/.../udp/.../quic-v1; may be repeated
    relay: Vec<String> = value("multiaddr");

    /// UDP port from which to send requests (default: a free one)
    udp_port: Option<String> = value("port");

    /// do not request a port mapping from the home router (PCP, NAT-PMP, UPnP)
    no_portmap: bool = switch();

    /// the state directory of the node that is meant
    state_dir: Option<String> = value("dir");

    /// print JSON
    json: bool = switch();
}

arguments! {
    /// Show the peer ID and the public key of an identity. A missing identity is created.
    struct Id = subcommand("id").with_help_word();

    /// key file; created if it is missing (default: identity.key in the state directory)
    identity: Option<String> = value("path");

    /// type of a new key: secp256k1 or ed25519 (default: secp256k1)
    key_type: Option<String> = value("kind").one_of("secp256k1 ed25519");

    /// also write the key to this file
    identity_out: Option<String> = value("path");

    /// derive the key from a number, as anyone can; for tests only
    secret_key_seed: Option<String> = value("n");

    /// directory for persistent state (default: $XDG_STATE_HOME/warren or ~/.local/state/warren)
    state_dir: Option<String> = value("dir");

    /// print JSON
    json: bool = switch();

    /// print the peer ID alone
    short: bool = switch();
}

/// The feature that `backup` and `restore` need: `ROOM_CONTROL`, but called "backups" in messages to the user.
const BACKUPS: features::Feature = features::Feature {
    noun: "backups, which the builds 'router' and 'full' have",
    ..features::ROOM_CONTROL
};

arguments! {
    /// Write a backup of a node. The node may be running. The backup has its key, rooms, contacts, messages and received files,
    /// and is not encrypted: 'warren backup | age -p > FILE' does that.
    struct Backup = subcommand("backup").with_help_word().needs(BACKUPS);

    /// the node's state directory (default: as for `warren run`)
    state_dir: Option<String> = value("dir");

    /// the node's key file, if it runs with --identity alone
    identity: Option<String> = value("path");

    /// directory of the node's history (default: the one that it used last)
    history: Option<String> = value("dir");

    /// leave out the history of rooms
    no_history: bool = switch();

    /// leave out received files
    no_files: bool = switch();

    /// replace an earlier backup even if that may have what the node has lost
    replace: bool = switch();

    /// print JSON
    json: bool = switch();

    /// where to write it (default: standard output)
    file: Option<String> = operand();
}

arguments! {
    /// Restore a node from a backup. Nothing changes unless the whole backup is intact and the node is stopped.
    struct Restore = subcommand("restore").with_help_word().needs(BACKUPS);

    /// only verify the backup, and show what it holds
    show: bool = switch();

    /// move the present files into a folder before-restore-N, instead of refusing
    replace: bool = switch();

    /// state directory to restore into (default: as for `warren run`)
    state_dir: Option<String> = value("dir");

    /// directory for a history that was outside the state directory
    history: Option<String> = value("dir");

    /// leave out a history that was outside the state directory
    no_history: bool = switch();

    /// print JSON
    json: bool = switch();

    /// the backup (default: standard input)
    file: Option<String> = operand();
}

arguments! {
    /// Another spelling of the commands for a running node. Only 'nat' needs it.
    struct Ctl = subcommand("ctl").in_group(Group::Scripts).with_help_word().needs(features::CONTROL);

    /// the node's socket (default: $WARREN_CONTROL, or the first existing file `control` in $RUNTIME_DIRECTORY,
    /// $XDG_RUNTIME_DIR/warren, ~/.local/state/warren, /run/warren and /var/run/warren)
    control: Option<String> = value("path");

    /// the state directory of the node that is meant
    state_dir: Option<String> = value("dir");

    /// print the node's JSON lines
    json: bool = switch();

    /// ask another node, as its operator; give a contact, a nickname or a peer ID
    peer: Option<String> = value("peer");

    /// ask all nodes of the fleet; those that do not answer are named
    all: bool = switch();

    /// how long to wait for an answer (default: 30 s; with --all 2.5 s)
    timeout: Option<String> = value("seconds");
}

node_arguments! {
    /// Send messages to a room: the given text, or else each line of standard input that is not empty. With a subject, as
    /// 'den/kitchen/temp', they are data for programs. The node that runs on this machine sends them. If there is none, this
    /// command runs one until it ends, except in a private room or with --queue. The exit code is 4 if all messages were
    /// sent, but some may not have arrived.
    struct Publish = subcommand("pub").in_group(Group::Scripts).needs(features::ROOM_CONTROL);

    /// room to send to, if its name has a slash; then all arguments are the text
    room: Option<String> = value("name");

    /// fail unless the room is a private room of the node
    no_public_rooms: bool = switch();

    /// use a public room that the node has not joined, although it has private rooms
    public: bool = switch();

    /// let members keep the message for as long as it is the last one of its subject; an empty one deletes it
    retain: bool = switch().everyday();

    /// send what is in this file, or with - in standard input, as one message; with a subject up to 16 MiB
    file: Option<String> = value("path").everyday();

    /// how long to wait until a peer, or another client of the same node, is in the room (default: 30 s)
    wait: Option<String> = value("seconds").everyday();

    /// succeed even if no receiver is online; the running node keeps the messages, and members fetch them later
    queue: bool = switch().everyday();

    /// report each line that cannot be sent, and go on
    keep_going: bool = switch().everyday();

    /// read the lines as `warren sub --escape` prints them
    escape: bool = switch();

    /// print the node's answers as JSON lines
    json: bool = switch().everyday();

    ..PEER_OPTIONS;

    /// run a node with the key in this file, created if it is missing, even if another one runs
    identity: Option<String> = value("path");

    ..NODE_OPTIONS;

    /// name of the room, with a subject after a slash or without, and the message
    words: Vec<String> = operand();
}

node_arguments! {
    /// Print the messages of a room. It prints one per line until interrupted: the texts for people, or the data of some subjects, as
    /// 'den/+/temp' or 'den/#'. The node that runs on this machine receives them. If there is none, this command is a node for as
    /// long as it takes, except in a private room.
    struct Subscribe = subcommand("sub").in_group(Group::Scripts).needs(features::ROOM_CONTROL);

    /// room whose messages to print, if its name has a slash
    room: Option<String> = value("name");

    /// fail unless the room is a private room of the node
    no_public_rooms: bool = switch();

    /// use a public room that the node has not joined, although it has private rooms
    public: bool = switch();

    /// exit after so many messages
    count: Option<String> = value("count").short('n').everyday();

    /// exit after this time; the exit code is 1 if fewer messages than --count came
    timeout: Option<String> = value("seconds").everyday();

    /// begin this far in the past, as 2h, 3d or 30m
    since: Option<String> = value("time").everyday();

    /// begin with the retained message of each subject; see `warren pub --retain`
    last: bool = switch().everyday();

    /// note in this file what was printed, and go on from there if it exists, whatever --since and --last say
    cursor: Option<String> = value("path").everyday();

    /// also print the lines of a gap if they arrive later, out of order
    late: bool = switch();

    /// print room and author, even into a pipe or a file
    names: bool = switch().everyday();

    /// print exactly the bytes that were sent; no line ends are added
    raw: bool = switch().everyday();

    /// print each message as a line that loses nothing, with the backslash escapes of `printf %b`
    escape: bool = switch();

    /// print JSON lines; the texts are as their authors wrote them
    json: bool = switch().everyday();

    ..PEER_OPTIONS;

    /// be a node with the key in this file, created if it is missing, although another one runs
    identity: Option<String> = value("path");

    ..NODE_OPTIONS;

    /// name of the room, with subjects after a slash or without
    words: Vec<String> = operand();
}

node_arguments! {
    /// Print an invitation to a room. Others paste it into a chat, or give that of a private room to 'warren up'.
    struct Invite = subcommand("invite").in_group(Group::Rooms).needs(features::ROOM_CONTROL);

    /// to a room that only invited peers read; it is made if there is none of that name
    private: bool = switch().everyday();

    /// the holder's name in the private room: a person, as ada, or for one use a device, as ada/phone
    r#as: Option<String> = value("name").everyday();

    /// admit only one device
    once: bool = switch().everyday();

    /// how long it admits, as 10min or 1y (default: 7d)
    r#for: Option<String> = value("time").everyday();

    /// the holder may invite and remove others, too; implies --once
    owner: bool = switch().everyday();

    /// the holder's node keeps what is said for those that are away, and cannot read it
    keeper: bool = switch().everyday();

    /// the holders are leaves of this node; they write only under their nicknames, and --as names their group
    leaf: bool = switch().everyday();

    /// for holders with a new key at each start; they are members while they run and the invitation is open
    ephemeral: bool = switch().everyday();

    /// print JSON
    json: bool = switch().everyday();

    /// make no recovery code for a new room; until 'warren recovery-code' makes one, a thief with an owner's device can
    no_recovery_code: bool = switch();

    /// revoke all earlier invitations to the room instead; with --keeper, have no node keep it any more. 'warren revoke' revokes a single one
    revoke: bool = switch().everyday();

    /// with --revoke, do not ask if that ends this session
    yes: bool = switch();

    ..NODE_OPTIONS;

    /// name of the room (default: the node's first one)
    room: Option<String> = operand();
}

node_arguments! {
    /// Pair with another machine by a short code. Each knows the other by a name from then on. Without a code, this prints one
    /// and waits; the other machine gives it to 'warren up' or 'warren pair'. If no node runs on this machine, this command runs one, and
    /// stays on as the node if it grants anything.
    struct Pair = subcommand("pair").in_group(Group::Machines).needs(features::PAIRING).with_help_word();

    /// what to call the other machine (default: its nickname or host name)
    name: Option<String> = value("name").everyday();

    /// grant it a permission, as 22, 53/udp, files, operator or exec; may be repeated
    allow: Vec<String> = value("permission").everyday();

    /// also admit it to this private room, which is made if there is none of that name
    room: Option<String> = value("name").needs(features::ROOMS).everyday();

    /// its name in that room, as ada or ada/phone
    r#as: Option<String> = value("name").needs(features::ROOMS).everyday();

    /// print JSON
    json: bool = switch();

    /// how long to wait for it, at most 600 (default: 600; with a code 60)
    wait: Option<String> = value("seconds");

    /// address of a peer to connect to, such as a relay that both use; may be repeated
    bootstrap: Vec<String> = value("multiaddr").everyday();

    /// find the other machine through BitTorrent's mainline DHT, now and later, without being asked
    mainline: bool = switch().needs(features::MAINLINE).everyday();

    /// if this command runs a node, enter that DHT by this node instead of the built-in ones; may be repeated
    mainline_node: Vec<String> = value("host:port").needs(features::MAINLINE);

    ..NODE_OPTIONS;

    /// the code that the other machine has printed
    code: Vec<String> = operand();
}

node_arguments! {
    /// Print an HTML file with which a browser joins a room. It connects to the node that runs on this machine.
    struct Page = subcommand("page").in_group(Group::Rooms).needs(features::ROOM_CONTROL);

    /// to a room that only invited peers read; it is made if there is none of that name
    private: bool = switch();

    ..NODE_OPTIONS;

    /// name of the room (default: the node's first one)
    room: Option<String> = operand();
}

node_arguments! {
    /// Forward a local port to a port of a peer: 'warren forward 2222 PEER:22' does so until interrupted, and with --save
    /// for good. That peer has to allow it, as by 'warren allow NAME 22'. Without arguments, list the lasting forwards.
    /// If no node runs on this machine, this command runs one.
    struct Forward = subcommand("forward").in_group(Group::Machines).needs(features::CONTROL);

    /// print JSON
    json: bool = switch().everyday();

    /// forward standard input and output instead of a local port, as the ProxyCommand of ssh, scp, rsync or git
    stdio: bool = switch().everyday();

    /// run a SOCKS5 and HTTP proxy at this port of loopback, which leads into the peer's network: '--socks 1080 router'
    socks: Option<String> = value("port").everyday();

    /// let every user of this machine use the proxy, and not only the node's user and root
    all_users: bool = switch();

    /// let the machines of this network use a saved proxy: '--socks 192.168.2.1:1080 --from 192.168.2.0/24'
    from: Option<String> = value("network");

    /// store the port or the proxy in the node, which keeps it open, also after a restart
    save: bool = switch().everyday();

    /// remove a saved port or proxy: '--undo 1080'
    undo: bool = switch().everyday();

    ..PEER_OPTIONS;

    ..NODE_OPTIONS;

    /// the local port, then PEER:PORT; a port is like 22, 53/udp, 192.168.1.9:80 or nas.lan:80, and on loopback unless it has a host
    ports: Vec<String> = operand();
}

node_arguments! {
    /// Wake a PC through the router of its home. The router has to allow its whole network, as by
    /// 'warren allow NAME 192.168.1.0/24'. If no node runs on this machine, this command runs one.
    struct Wake = subcommand("wake").with_help_word().in_group(Group::Machines).needs(features::CONTROL);

    /// print JSON
    json: bool = switch().everyday();

    ..PEER_OPTIONS;

    ..NODE_OPTIONS;

    /// contact or peer ID of a node in the PC's network
    router: String = operand();

    /// the PC's MAC address, as 00:11:22:aa:bb:cc
    mac: String = operand();
}

node_arguments! {
    /// Log in to a peer with OpenSSH. ssh knows its host key by its peer ID. That peer has to allow it, as by
    /// 'warren allow NAME 22'. If no node runs on this machine, this command runs one.
    struct Ssh = subcommand("ssh").in_group(Group::Machines).needs(features::CONTROL);

    ..PEER_OPTIONS;

    ..NODE_OPTIONS;

    /// as for ssh: its options, PEER or USER@PEER, and a command
    peer: Vec<String> = operand().greedy();
}

node_arguments! {
    /// Answer requests of peers: 'warren serve uptime --from PEER -- uptime' does so until interrupted. The command reads the request
    /// from standard input and prints the response; $WARREN_PEER is the peer that asks. Several processes can serve one name. At the first
    /// signal, a process finishes its requests.
    struct Serve = subcommand("serve").in_group(Group::Scripts).needs(features::REQUESTS);

    /// contact or peer ID of a peer that may ask, or 'room NAME' for the members of a private room; may be repeated
    from: Vec<String> = value("peer");

    /// commands that run at once; further requests wait (default: 16)
    jobs: Option<String> = value("n");

    /// time after which a command is killed (default: 30 s)
    timeout: Option<String> = value("seconds");

    ..NODE_OPTIONS;

    /// name of the service
    name: String = operand();

    /// the command and its arguments
    command: Vec<String> = operand();
}

node_arguments! {
    /// Send a request to a peer, and print the response. The request is standard input, unless that is a terminal.
    /// Except with --all or --any, this command runs a node if needed.
    struct Ask = subcommand("ask").in_group(Group::Scripts).needs(features::REQUESTS);

    /// ask every device of the fleet; give only the name of the service then
    all: bool = switch().everyday();

    /// ask one free device that serves it; give only the name of the service then
    any: bool = switch().everyday().needs(features::EXEC);

    /// with --any, ask only a device with this tag; may be repeated
    tag: Vec<String> = value("tag").everyday().needs(features::EXEC);

    /// with --any, the private room whose members to ask (default: the devices of --fleet, or the only private room)
    room: Option<String> = value("name").needs(features::EXEC);

    /// print JSON
    json: bool = switch().everyday();

    /// how long to wait for the response (default: 60 s)
    timeout: Option<String> = value("seconds").everyday();

    ..PEER_OPTIONS;

    ..NODE_OPTIONS;

    /// contact, nickname or peer ID
    peer: String = operand();
    /// name of the service
    name: Option<String> = operand();
}

node_arguments! {
    /// Run a program of this machine on a free board. As the runner of cargo or nextest, it runs cross-compiled tests.
    /// A board allows that with 'warren allow "room NAME" exec'. The exit code is the program's, 124 after --timeout, or 125 if
    /// warren has failed.
    struct Exec = subcommand("exec").in_group(Group::Machines).needs(features::EXEC);

    /// use this board
    on: Option<String> = value("peer").everyday();

    /// use only a board with this tag; may be repeated
    tag: Vec<String> = value("tag").everyday();

    /// do not use this board; may be repeated
    except: Vec<String> = value("peer");

    /// run it on every board that matches, without input
    all: bool = switch().everyday();

    /// the private room of the boards (default: the devices of --fleet, or the only private room)
    room: Option<String> = value("name").everyday();

    /// also send the files that git tracks; outside git, those of the cargo package
    project: bool = switch().everyday();

    /// also send this file or folder; may be repeated
    send: Vec<String> = value("path").everyday();

    /// afterwards, copy back this file, or this folder/; may be repeated
    fetch: Vec<String> = value("path").everyday();

    /// pass NAME=VALUE, or NAME with its value here; may be repeated
    env: Vec<String> = value("variable").everyday();

    /// open a shell, or run a command that the board has
    shell: bool = switch().everyday();

    /// give the program a terminal even if this command has none, and pass it every key
    tty: bool = switch().short('t');

    /// give the program no terminal
    no_tty: bool = switch().short('T');

    /// give the program an empty input
    no_stdin: bool = switch().short('n');

    /// kill the program after this time (default: never)
    timeout: Option<String> = value("seconds").everyday();

    /// how long to wait for a board that is busy, drained or offline (default: no limit, but only for busy ones)
    wait: Option<String> = value("seconds");

    /// write warren's own messages and the program's exit code to this file, as JSON lines
    report: Option<String> = value("path");

    ..NODE_OPTIONS;

    /// the file of the program or script, and its arguments
    program: Vec<String> = operand().greedy();
}

node_arguments! {
    /// Keep one board while a command runs on this machine. Each 'warren exec' inside uses that board, also after its
    /// reboot. The command's processes are stopped when the hold ends. The exit code is the command's, or 124 or 125 if the hold ends first.
    struct Hold = subcommand("hold").in_group(Group::Machines).needs(features::EXEC);

    /// hold this board
    on: Option<String> = value("peer").everyday();

    /// hold only a board with this tag; may be repeated
    tag: Vec<String> = value("tag").everyday();

    /// do not hold this board; may be repeated
    except: Vec<String> = value("peer").everyday();

    /// the private room of the boards (default: the devices of --fleet, or the only private room)
    room: Option<String> = value("name").everyday();

    /// how long to wait for a board that is busy, drained or offline (default: no limit, but only for busy ones)
    wait: Option<String> = value("seconds");

    ..NODE_OPTIONS;

    /// the command and its arguments
    command: Vec<String> = operand().greedy();
}

node_arguments! {
    /// Run the jobs of 'warren exec' as another user. A node normally runs them itself, confined. Start it with
    /// --no-runner instead, and run this as root: 'warren runner --user NAME --control SOCKET'.
    struct Runner = subcommand("runner").with_help_word().in_group(Group::Machines).needs(features::EXEC);

    /// the user that jobs run as, with that user's groups; needs root (default: the user of this command)
    user: Option<String> = value("name");

    /// directory for the jobs and the cache (default: $CACHE_DIRECTORY, /var/cache/warren-runner for root, or ~/.cache/warren-runner)
    dir: Option<String> = value("dir");

    /// disk space for cached programs and data, as 500M (default: 1G)
    cache: Option<String> = value("size");

    /// folder, file or device that jobs see, in addition to those of the node's option; may be repeated
    share_with_jobs: Vec<String> = value("path");

    ..NODE_OPTIONS;
}

arguments! {
    /// Print the completions for a shell: `source <(warren completions bash)` makes them work in this one.
    struct Completions = subcommand("completions").in_group(Group::Scripts).with_help_word();

    /// bash, zsh or fish
    shell: String = operand().one_of("bash zsh fish");
}
