//! Entry point of `warren pair`, which introduces two nodes to each other by a short code.
//!
//! If a node is running, the command is only its client (see `ctl::pairing`). Otherwise it starts a node like
//! `warren run`, and runs the same client against it before the chat begins.

use std::{
    cell::Cell,
    io::{self, IsTerminal},
    os::unix::net::UnixStream,
    rc::Rc,
};

use smol::future;
use warren_base::on_thread;
use warren_engine::settings::IdentitySource;

use super::{Fault, configure, node};
use crate::app::{
    cli::{NodeOptions, Pair},
    frontend::{
        control,
        ctl::{self, CtlError, sockets::other_node},
    },
};

/// Implements `warren pair`. `trim` returns freed memory to the system.
pub(crate) fn pair(args: Pair, trim: Option<fn()>) -> Result<(), Fault> {
    let fault = |e: CtlError| Fault::Ctl { code: e.code(), why: e.to_string() };
    // `true` means that a node was running, and the pairing is done.
    if ctl::pair_running_node(&args).map_err(fault)? {
        return Ok(());
    }
    let mut config = configure(NodeOptions {
        bootstrap: args.bootstrap.clone(),
        mainline: args.mainline,
        state_dir: args.state_dir.clone(),
        json: args.json,
        mainline_node: args.mainline_node.clone(),
        // The node must not stop at the end of an input that was not meant for it.
        no_stdin: !io::stdin().is_terminal(),
        ..NodeOptions::default()
    })?;
    other_node::check_persistent(&config).map_err(|other| fault(CtlError::Failed(other.to_string())))?;
    // Do not join the default public room, which the user has not asked for.
    if !config.source.has_explicit_rooms {
        config.rooms.clear();
    }
    // Insist on the key file: with `File`, the node cannot fall back to a temporary identity, with which a
    // pairing would be useless.
    match &config.identity {
        IdentitySource::State(path) => config.identity = IdentitySource::File(path.clone()),
        IdentitySource::Temporary => {
            return Err(fault(CtlError::Start("there is no home directory for its key; set $HOME".into())));
        }
        _ => {}
    }
    let (ours, theirs) = UnixStream::pair().map_err(Fault::Stdio)?;
    // The prelude runs on the started node before the chat. It leaves the client's result in `result`, and
    // returns whether the node stays running.
    let result = Rc::new(Cell::new(None));
    let shared = result.clone();
    let prelude = move |handle| -> future::BoxedLocal<bool> {
        Box::pin(async move {
            // The client uses blocking I/O, so it needs a thread.
            let thread = on_thread::begin(move || ctl::pair_own_node(ours, &args));
            control::serve_client(theirs, handle).await;
            let result = match thread {
                Ok(thread) => thread.await.ok(),
                Err(e) => Some(Err(CtlError::Start(e.to_string()))),
            };
            let stays = matches!(result, Some(Ok(true)));
            shared.set(result);
            stays
        })
    };
    node(config, trim, Some(Box::new(prelude))).map_err(|failure| match failure {
        Fault::InUse(path) => fault(CtlError::Failed(format!(
            "another warren uses '{path}'; name its socket with --control, or type /pair there"
        ))),
        failure => failure,
    })?;
    match result.take() {
        None | Some(Err(CtlError::Gone)) => {
            Err(CtlError::Failed("interrupted, so the pairing has ended".into()))
        }
        Some(result) => result.map(drop),
    }
    .map_err(fault)
}
