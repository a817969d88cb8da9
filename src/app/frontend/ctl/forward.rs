//! Implements `warren forward` and `warren ssh`, which reach a port of a peer through the local node.
//!
//! `forward` passes the node either a listening socket or, with `--stdio`, a socket for one connection. With
//! `--socks`, the node serves that socket as a proxy. `ssh` runs OpenSSH with `warren forward --stdio` as its
//! `ProxyCommand`. If no node is running, [`Start`] starts a temporary one.

use std::{
    io::{self, BufRead, BufReader, Write},
    net::{IpAddr, Shutdown},
    os::{
        fd::{AsFd, OwnedFd},
        unix::net::UnixStream,
    },
    thread,
    time::{Duration, Instant},
};

use rustix::{
    event::{PollFd, PollFlags},
    io::Errno,
};
use socket2::Socket;
use warren_base::{on_thread, timeout::timeout};
use warren_engine::limits::GOODBYE;
use warren_model::{PeerName, error_stream::print_error};
use warren_tunnels::{
    Audience, ForwardEnds, host_name,
    limits::{TUNNEL_PATIENCE, TUNNEL_READ_BYTES},
    ports,
    proxy::PATH,
};

use super::{
    CtlError, address,
    client::{ControlClient, ThrottlingWatch},
    connect, contacts, is_node_absent, limits,
    own_node::{OwnNode, Start, open},
    print_progress,
};
use crate::app::{
    cli::{Forward, Ssh, ssh_option_words},
    frontend::{
        json::{Object, Reading, Upgrade},
        stdio,
    },
    standard_streams::write,
};

/// For how long a proxy does not repeat an error. A browser makes several attempts for one page.
const REPEAT_PAUSE: Duration = Duration::from_secs(5);

/// The arguments of `warren forward`.
pub(super) struct Route<'a> {
    /// The local port, as the user has written it.
    pub(super) local: &'a str,
    /// The peer, as the user has named it.
    pub(super) name: &'a str,
    pub(super) ends: ForwardEnds,
}

impl<'a> Route<'a> {
    pub(super) fn parse(args: &'a Forward) -> Result<Self, String> {
        if args.from.is_some() && !args.save && !args.undo {
            return Err("--from is for a proxy that the node keeps open; add --save".into());
        }
        let usage = || {
            let words = args.ports.join(" ");
            format!("'{words}' is not like '2222 PEER:22', '--stdio PEER:22' or '--socks 1080 PEER'")
        };
        let (local, peer_and_target) = match (&*args.ports, args.stdio, &args.socks) {
            ([name], false, Some(local)) if !name.contains(':') => {
                let audience = Audience::new(args.all_users, args.from.as_deref())?;
                return Ok(Route { local, name, ends: ForwardEnds::proxy(local, audience)? });
            }
            ([target], true, None) => ("0", target),
            ([local, target], false, None) => (local.as_str(), target),
            _ => return Err(usage()),
        };
        let (name, target) = peer_and_target.split_once(':').ok_or_else(usage)?;
        Ok(Route { local, name, ends: ForwardEnds::parse(local, target)? })
    }

    /// Returns the line that says that the port listens at `listen`.
    fn describe(&self, listen: &str, peer_id: &str) -> String {
        if !self.ends.is_proxy() {
            return format!("forwarding {listen} to {} at {peer_id}", self.ends.target());
        }
        format!(
            "SOCKS5 proxy at {listen} into the network of {}; a browser can use http://{listen}{}",
            self.name, PATH
        )
    }
}

/// Forwards a local port until interrupted. With `--stdio`, forwards standard input and output until the
/// connection closes.
pub(crate) fn forward_port(args: Forward, start: Start<'_>) -> Result<(), CtlError> {
    let route = Route::parse(&args).map_err(CtlError::Usage)?;
    let name = route.name;
    let ForwardEnds { mut listen, is_localhost, .. } = route.ends;
    let peer: PeerName = name.parse()?;
    let connect_to_node = |start| node(args.control.clone(), &args.bootstrap, start);
    let (mut client, is_temporary) = connect_to_node(start)?;
    let _watch = ThrottlingWatch::begin(client.socket_path(), peer.clone(), name, print_error);
    if args.stdio {
        return join_stdio(client, &Upgrade::Open(peer, route.ends.service));
    }
    // Bind the port here, so that it stays bound while the node restarts. If this process may not bind it,
    // the node tries instead.
    let sockets = ports::bind(&mut listen, is_localhost).unwrap_or_default();
    let upgrade = Upgrade::Forward(peer, route.ends.service.clone(), listen);
    let answer = client.upgrade_with(&upgrade, &sockets, args.all_users)?;
    let id = answer.value.text("peerId");
    let listen = answer.value.text("listen");
    print_progress(&if args.json { answer.line } else { route.describe(listen, id) })?;
    // Reconnect by peer ID, since a nickname may mean another peer after a restart.
    let upgrade =
        Upgrade::Forward(id.parse()?, route.ends.service.clone(), listen.parse().map_err(CtlError::Usage)?);
    let mut last_error = (String::new(), Instant::now());
    loop {
        match client.next_event(io::stderr().as_fd(), None) {
            Ok(Some(error)) => {
                let message = error.value.text("message").replace(id, name);
                let is_repeated = message == last_error.0 && last_error.1.elapsed() < REPEAT_PAUSE;
                if args.socks.is_none() || !is_repeated {
                    print_error(&message);
                    last_error = (message, Instant::now());
                }
            }
            Ok(None) => return Ok(()),
            Err(e) if is_temporary => return Err(e),
            Err(_) => {
                // Start no temporary node, which would lock the key of the node that is restarting.
                let mut attempt = || {
                    let mut client = connect_to_node(&|_| Err(String::new()))?.0;
                    client.upgrade_with(&upgrade, &sockets, args.all_users).map(|_| client)
                };
                client = reconnect(&mut attempt, &|| false).ok_or(CtlError::Gone)?;
            }
        }
    }
}

/// Repeats `attempt` after the node has stopped, until it succeeds. Returns `None` once `is_stopped` is true.
pub(in crate::app::frontend) fn reconnect(
    attempt: &mut dyn FnMut() -> Result<ControlClient, CtlError>,
    is_stopped: &dyn Fn() -> bool,
) -> Option<ControlClient> {
    print_error("the node has ended; waiting for it to start again");
    let mut last_refusal = String::new();
    while !is_stopped() {
        thread::sleep(limits::NODE_RETRY);
        match attempt() {
            Ok(client) => {
                print_error("the node is back");
                return Some(client);
            }
            Err(CtlError::Refused(refusal)) if refusal.why != last_refusal => {
                last_refusal = refusal.why;
                print_error(&last_refusal);
            }
            Err(_) => {}
        }
    }
    None
}

/// Returns the command line for an `ssh` that reaches the peer through `warren forward --stdio`. This opens
/// no local port that other users could connect to. With `-J PEER`, the destination is a device in the network
/// of that peer.
pub(crate) fn ssh_arguments(args: Ssh) -> Result<Vec<String>, CtlError> {
    let mut words = args.peer;
    let (destination_index, jump) = take_jump(&mut words, 0);
    // ssh also reads the options that follow the destination.
    let jump = jump.or_else(|| take_jump(&mut words, destination_index + 1).1);
    let Some(destination) = words.get_mut(destination_index) else {
        // These two options only print the version or the supported algorithms, and need no destination.
        if words.first().is_some_and(|word| word == "-V" || word == "-Q") {
            return Ok([vec!["ssh".into()], words].concat());
        }
        return Err(CtlError::Usage("a peer is missing: warren ssh USER@PEER".into()));
    };
    // The destination is `[USER@]PEER` or `ssh://[USER@]PEER[:PORT]`. Only `PEER` is replaced.
    let scheme_length = if destination.starts_with("ssh://") { "ssh://".len() } else { 0 };
    let name_start = destination.rfind('@').map_or(scheme_length, |at_sign| at_sign + 1);
    let (scheme_and_user, rest) = destination.split_at(name_start);
    let port_start = if scheme_length > 0 { rest.find(':') } else { None };
    let (name, port) = rest.split_at(port_start.unwrap_or(rest.len()));
    // A peer needs no login, so the user of a jump host means nothing.
    let peer_name = jump.as_deref().map_or(name, |jump| jump.rsplit('@').next().unwrap_or(jump));
    let (peer, host) = ssh_peer(peer_name, &args.control)?;
    let target = match (&jump, name.contains(':')) {
        (None, _) => format!("{host}:%p"),
        (Some(_), true) => format!("'{host}:[%h]:%p'"),
        (Some(_), false) => format!("'{host}:%h:%p'"),
    };
    // ssh passes the name of the device to a shell.
    if jump.is_some() && name.parse::<IpAddr>().is_err() {
        host_name(name).map_err(CtlError::Usage)?;
    }
    let program = warren_base::files::own_program();
    let mut proxy = format!("-oProxyCommand={} forward --stdio {target}", quote(&program));
    if args.mainline {
        proxy += " --mainline";
    }
    for (option, values) in [
        ("control", args.control.as_slice()),
        ("state-dir", args.state_dir.as_slice()),
        ("bootstrap", &args.bootstrap),
        ("mainline-node", &args.mainline_node),
    ] {
        for value in values {
            proxy += &format!(" --{option} {}", quote(value));
        }
    }
    let mut command = vec!["ssh".into(), proxy];
    // A device behind the peer keeps its name, under which ssh may know its key from a login at home.
    if jump.is_none() {
        *destination = [scheme_and_user, &host, port].concat();
        command.push(format!("-oHostKeyAlias={peer}"));
    }
    command.append(&mut words);
    Ok(command)
}

/// Removes `-J PEER` from the options of ssh that begin at `words[at]`. Returns the index of the word after
/// those options, and the peer.
pub(crate) fn take_jump(words: &mut Vec<String>, mut at: usize) -> (usize, Option<String>) {
    let mut jump = None;
    while let Some(count @ 1..) = words.get(at).map(|word| ssh_option_words(word)) {
        // The letter may follow switches, as in `-vJ`. It is no option in the value of another one.
        let Some((switches, value)) = words[at].split_once('J') else {
            at += count;
            continue;
        };
        if jump.is_some() || at + count > words.len() || ssh_option_words(&format!("{switches}J")) == 1 {
            at += count;
            continue;
        }
        let switches = switches.to_owned();
        jump = Some(if count == 1 { value.to_owned() } else { words.remove(at + 1) });
        if switches == "-" {
            words.remove(at);
        } else {
            words[at] = switches;
        }
    }
    (at, jump)
}

/// Resolves the name of a peer. Returns its ID, and the word by which ssh is to call it.
fn ssh_peer(name: &str, control: &Option<String>) -> Result<(String, String), CtlError> {
    let (peer, is_contact) = match name.parse()? {
        PeerName::Id(peer) => (peer.to_base58(), false),
        word => match connect(control.clone()) {
            Err(e) if is_node_absent(&e, control) => {
                let Some(peer) = contacts::stored(&word) else {
                    print_error(&format!(
                        "no contact is called '{name}', and a nickname needs a node, as a member's name does"
                    ));
                    return Err(e);
                };
                (peer.to_base58(), true)
            }
            client => {
                let peer = client?.upgrade(&Upgrade::Resolve(word))?.value.text("peerId").to_owned();
                let is_contact = contacts::peer_id_or_word(control.clone(), name) == peer;
                (peer, is_contact)
            }
        },
    };
    // ssh and its proxy show the host in their errors, so prefer a contact's name to the peer ID. A nickname
    // is unsafe, since any peer can take it, and ssh rejects some characters.
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    let host = if is_contact && is_plain && !name.starts_with('-') { name.into() } else { peer.clone() };
    Ok((peer, host))
}

/// Connects to the running node, or else starts a temporary one with this user's identity, since permissions
/// belong to a peer ID. `bootstrap` has addresses to dial. Also returns whether the node is temporary.
pub(super) fn node(
    control: Option<String>,
    bootstrap: &[String],
    start: Start<'_>,
) -> Result<(ControlClient, bool), CtlError> {
    let mut own = OwnNode { bootstrap: Vec::new(), identity: None, is_user: true };
    for word in bootstrap {
        own.bootstrap.push(address(word.clone())?);
    }
    let (mut client, is_temporary) = open(control, own, start)?;
    // Temporary nodes can be shared between commands. Another command may have started this one, with other
    // bootstrap addresses.
    if is_temporary {
        for word in bootstrap {
            // The node may be dialling this address already.
            let _ = client.ask(&Object::command("connect").text("addr", word));
        }
    }
    Ok((client, is_temporary))
}

/// Opens a channel, and copies between it and standard input and output until both directions have closed.
fn join_stdio(mut client: ControlClient, open: &Upgrade) -> Result<(), CtlError> {
    let (ours, theirs) = UnixStream::pair().map_err(CtlError::Broken)?;
    client.answer_timeout = limits::TUNNEL_ANSWER;
    client.upgrade_with(open, &[Socket::from(OwnedFd::from(theirs))], false)?;
    let mut channel = BufReader::with_capacity(TUNNEL_READ_BYTES, ours);
    let mut socket = channel.get_ref().try_clone().map_err(CtlError::Broken)?;
    let upload = move || {
        let mut input = BufReader::with_capacity(TUNNEL_READ_BYTES, io::stdin());
        copy(&mut input, &mut |bytes| socket.write_all(bytes)).and(socket.shutdown(Shutdown::Write))
    };
    // If the download fails, nobody waits for this thread.
    let uploaded = on_thread::begin(upload).map_err(CtlError::Stdio)?;
    match copy(&mut channel, &mut |bytes| write(bytes)) {
        // The node reports the reason below.
        Err(e) if e.kind() == io::ErrorKind::ConnectionReset => {}
        copied => copied.map_err(CtlError::Stdio)?,
    }
    // Close the output so that its reader sees the end, while the peer may still be reading. poll(2) returns
    // when both directions have closed.
    stdio::discard_output().map_err(CtlError::Stdio)?;
    while rustix::event::poll(&mut [PollFd::new(channel.get_ref(), PollFlags::empty())], None)
        == Err(Errno::INTR)
    {}
    // A slow peer may take a long time to receive the rest of the input.
    client.answer_timeout = TUNNEL_PATIENCE * 2;
    client.next_answer().map_err(|e| CtlError::Failed(e.to_string()))?;
    match smol::future::block_on(timeout(GOODBYE, uploaded)) {
        Some(Ok(Ok(()))) => Ok(()),
        _ => Err(CtlError::Failed("the connection has ended before standard input did".into())),
    }
}

/// Copies until the end of the input. `io::copy` would link `splice` and `sendfile` into the binary, and
/// leave incomplete lines in a buffer.
fn copy(from: &mut dyn BufRead, to: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
    loop {
        let bytes = from.fill_buf()?;
        let length = bytes.len();
        if length == 0 {
            return Ok(());
        }
        to(bytes)?;
        from.consume(length);
    }
}

/// Quotes a word for the shell that runs a `ProxyCommand`, and escapes `%`, which ssh would expand.
fn quote(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''").replace('%', "%%"))
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn only_the_jump_is_taken_from_the_options_of_ssh(
            before in "(-v |-l J |-lJ |-oJ=J |-l -J )*",
            switches in "[vt]{0,2}",
            space in " ?",
        ) {
            let line = format!("{before}-{switches}J{space}Jo -p 22 nas ls -J x");
            let mut words = Vec::from_iter(line.split(' ').map(String::from));
            let (at, jump) = take_jump(&mut words, 0);
            prop_assert_eq!((jump.as_deref(), &*words[at]), (Some("Jo"), "nas"));
            let kept = if switches.is_empty() { String::new() } else { format!("-{switches} ") };
            prop_assert_eq!(words.join(" "), format!("{before}{kept}-p 22 nas ls -J x"));
        }
    }
}
