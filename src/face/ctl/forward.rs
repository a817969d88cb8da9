//! `warren forward` and `warren ssh`.

use std::{
    env,
    fs::File,
    io::{self, BufRead, Write},
    net::Shutdown,
    os::fd::AsFd,
};

use rustix::{
    event::{PollFd, PollFlags},
    io::Errno,
};

use super::{
    CtlError, address,
    client::ControlClient,
    connect, contacts, is_nobody_there, print,
    pubsub::{OwnNode, Start, open},
};
use crate::{
    cli::current::{Forward, Ssh},
    config::{Port, Service},
    face::json::{Reading, Upgrade},
    limits,
    model::PeerName,
    on_thread::on_thread,
    standard_streams::{print_error, write},
    timeout::timeout,
};

/// Forwards a port until the node ends, or standard input and output until the peer closes.
pub(crate) fn forward_port(args: Forward, start: Start<'_>) -> Result<(), CtlError> {
    let usage = || {
        CtlError::Usage(format!("'{}' is not like '2222 PEER:22' or '--stdio PEER:22'", args.ports.join(" ")))
    };
    let (listen, target) = match (&*args.ports, args.stdio) {
        ([target], true) => (None, target),
        ([listen, target], false) => (Some(listen.parse::<Port>().map_err(CtlError::Usage)?), target),
        _ => return Err(usage()),
    };
    let (peer, port) = target.split_once(':').ok_or_else(usage)?;
    let (peer, mut port): (PeerName, Port) = (peer.parse()?, port.parse().map_err(CtlError::Usage)?);
    let mut client = node(args.control, args.bootstrap, start)?;
    let Some(listen) = listen else {
        client.patience = limits::TUNNEL_ANSWER;
        client.upgrade(&Upgrade::Open(peer, Service::Port(port)))?;
        return join_stdio(client);
    };
    port.is_udp |= listen.is_udp;
    let answer = client.upgrade(&Upgrade::Forward(peer, Service::Port(port), listen))?.value;
    print(&format!("forwarding {} to {port} at {}", answer.text("listen"), answer.text("peerId")))?;
    while let Some(error) = client.next_event(io::stderr().as_fd(), None)? {
        print_error(error.value.text("message"));
    }
    Ok(())
}

/// The command line of an `ssh` that reaches the peer through `warren forward --stdio`. No port is open to other users.
pub(crate) fn ssh_arguments(args: Ssh) -> Result<Vec<String>, CtlError> {
    let [destination, rest @ ..] = &*args.peer else {
        return Err(CtlError::Usage("a peer is missing: warren ssh USER@PEER".into()));
    };
    let (user, name) = destination.split_at(destination.rfind('@').map_or(0, |at| at + 1));
    let peer = match name.parse()? {
        PeerName::Id(peer) => peer.to_base58(),
        name => match connect(args.control.clone()) {
            Err(e) if is_nobody_there(&e, &args.control) => {
                let unknown =
                    || print_error(&format!("no contact is called '{name}', and a nickname needs a node"));
                contacts::stored(&name).ok_or(e).inspect_err(|_| unknown())?.to_base58()
            }
            client => client?.upgrade(&Upgrade::Resolve(name))?.value.text("peerId").into(),
        },
    };
    let program = env::current_exe().map_or("warren".into(), |path| path.display().to_string());
    let mut proxy = format!("-oProxyCommand={} forward --stdio {peer}:%p", quote(&program));
    if args.mainline {
        proxy += " --mainline";
    }
    let control = ("control", args.control.as_slice());
    for (option, values) in [control, ("bootstrap", &args.bootstrap), ("mainline-node", &args.mainline_node)]
    {
        values.iter().for_each(|value| proxy += &format!(" --{option} {}", quote(value)));
    }
    let mut command = vec!["ssh".into(), proxy, format!("-oHostKeyAlias={peer}"), format!("{user}{peer}")];
    command.extend_from_slice(rest);
    Ok(command)
}

/// The node that runs, or else one with this user's identity: rights belong to a peer ID.
pub(super) fn node(
    control: Option<String>,
    words: Vec<String>,
    start: Start<'_>,
) -> Result<ControlClient, CtlError> {
    let mut own = OwnNode { bootstrap: Vec::new(), identity: None, is_user: true };
    for word in words {
        own.bootstrap.push(address(word)?);
    }
    Ok(open(control, own, start)?.0)
}

fn join_stdio(client: ControlClient) -> Result<(), CtlError> {
    let mut channel = client.into_stream()?;
    let mut socket = channel.get_ref().try_clone().map_err(CtlError::Broken)?;
    let upload = move || {
        let mut input = io::BufReader::with_capacity(limits::TUNNEL_READ_BYTES, io::stdin());
        copy(&mut input, &mut |bytes| socket.write_all(bytes)).and(socket.shutdown(Shutdown::Write))
    };
    let uploaded = on_thread(upload).map_err(CtlError::Stdio)?;
    copy(&mut channel, &mut |bytes| write(bytes)).map_err(CtlError::Stdio)?;
    // The reader has its end now, and the peer may still read. poll(2) reports when both directions have ended.
    let null = File::open("/dev/null").map_err(CtlError::Stdio)?;
    rustix::stdio::dup2_stdout(null).map_err(|e| CtlError::Stdio(e.into()))?;
    while rustix::event::poll(&mut [PollFd::new(channel.get_ref(), PollFlags::empty())], None)
        == Err(Errno::INTR)
    {}
    match warren_timer::block_on(timeout(limits::GOODBYE, uploaded.recv())) {
        Some(Ok(Ok(()))) => Ok(()),
        _ => Err(CtlError::Failed("the connection has ended before standard input did".into())),
    }
}

/// `io::copy` would bring `splice` and `sendfile` into the binary, and leave lines without an end in a buffer.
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

/// One word for the shell that runs a `ProxyCommand`, in which ssh expands `%`.
fn quote(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''").replace('%', "%%"))
}
