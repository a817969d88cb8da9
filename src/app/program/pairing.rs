//! `warren pair`. Where no node runs, it is `warren run` with a pairing before the chat.

use std::{
    cell::Cell,
    io::{self, IsTerminal},
    os::unix::net::UnixStream,
    rc::Rc,
};

use smol::future;

use super::{Fault, configure, node};
use crate::{
    app::{
        cli::{NodeOptions, Pair},
        frontend::{
            control,
            ctl::{self, CtlError, sockets::other_node},
        },
    },
    base::on_thread,
    engine::settings::IdentitySource,
};

/// `trim` gives freed memory back to the system.
pub(crate) fn pair(args: Pair, trim: Option<fn()>) -> Result<(), Fault> {
    let fault = |e: CtlError| Fault::Ctl { code: e.code(), why: e.to_string() };
    if ctl::pair_running_node(&args).map_err(fault)? {
        return Ok(());
    }
    let mut config = configure(NodeOptions {
        bootstrap: args.bootstrap.clone(),
        mainline: args.mainline,
        state_dir: args.state_dir.clone(),
        json: args.json,
        mainline_node: args.mainline_node.clone(),
        // The node must not end with an input that nobody meant for it.
        no_stdin: !io::stdin().is_terminal(),
        ..NodeOptions::default()
    })?;
    other_node::check_lasting(&config).map_err(|other| fault(CtlError::Failed(other.to_string())))?;
    // Nobody has asked for the public room that is the default.
    if !config.source.names_rooms {
        config.rooms.clear();
    }
    // A contact of a temporary identity would be of no use.
    match &config.identity {
        IdentitySource::State(path) => config.identity = IdentitySource::File(path.clone()),
        IdentitySource::Temporary => {
            return Err(fault(CtlError::Start("there is no home directory for its key; set $HOME".into())));
        }
        _ => {}
    }
    let (ours, theirs) = UnixStream::pair().map_err(Fault::Stdio)?;
    let result = Rc::new(Cell::new(None));
    let shared = result.clone();
    let prelude = move |handle| -> future::BoxedLocal<bool> {
        Box::pin(async move {
            // The client blocks, as it does in a process of its own.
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
