//! Implements `warren forward --save`, `--undo` and the bare `warren forward`, which change and list the lasting
//! forwards of a node.

use std::os::unix::net::UnixStream;

use tinyjson::JsonValue;
use warren_model::Port;
use warren_tunnels::{LanService, proxy::PATH};

use super::{
    CtlError, connect, forward::Route, is_node_absent, own_node::started_or_running, print, print_json,
};
use crate::app::{
    cli::Forward,
    frontend::json::{Object, Reading},
};

/// If no node is running, `start` starts a temporary one, which only has to read and write its files.
pub(crate) fn manage_forwards(
    args: Forward,
    start: &dyn Fn() -> Result<UnixStream, String>,
) -> Result<(), CtlError> {
    let command = command(&args).map_err(CtlError::Usage)?;
    let mut client = match connect(args.control.clone()) {
        Err(e) if is_node_absent(&e, &args.control) => {
            started_or_running(start(), || Ok(connect(args.control.clone()).ok()))?.0
        }
        client => client?,
    };
    let answer = client.ask(&command);
    if args.json {
        return print_json(answer);
    }
    let answer = answer?.value;
    let forwards = answer.list("forwards");
    if forwards.is_empty() {
        return print("no lasting forwards; 'warren forward --save --socks 1080 PEER' saves a proxy");
    }
    for forward in forwards {
        print(&describe(forward, args.undo))?;
    }
    Ok(())
}

/// Returns the JSON command for the arguments.
fn command(args: &Forward) -> Result<Object, String> {
    if args.stdio || args.mainline || !args.bootstrap.is_empty() || !args.mainline_node.is_empty() {
        return Err(
            "--stdio, --bootstrap and --mainline are for a forward that lasts as long as its command".into(),
        );
    }
    if args.undo {
        // The rest of the line that has saved the forward may be repeated.
        let listen: Port = match (Route::parse(args), args.socks.as_ref().or(args.ports.first())) {
            (Ok(route), _) => route.ends.listen,
            (_, Some(local)) if args.ports.len() <= 1 => local.parse()?,
            _ => return Err("--undo needs the local port of one saved forward, as in '--undo 1080'".into()),
        };
        return Ok(Object::command("remove_forward").show("listen", &listen));
    }
    if !args.save {
        return Ok(Object::command("forwards"));
    }
    let route = Route::parse(args)?;
    let command = Object::command("save_forward").text("listen", route.local).text("peer", route.name);
    let command = command.text("target", &route.ends.target()).flag_if("allUsers", args.all_users);
    Ok(command.maybe("from", args.from.as_ref()))
}

/// Returns a line such as `127.0.0.1:2222 leads to 127.0.0.1:22 at pi; saved`.
fn describe(forward: &JsonValue, is_removed: bool) -> String {
    let listen = forward.text("listen");
    let peer = forward.text(if forward.has("name") { "name" } else { "peerId" });
    let target = forward.text("target");
    let is_proxy = target == LanService::Socks.name();
    if is_removed {
        return format!("removed the {} at {listen} to {peer}", if is_proxy { "proxy" } else { "forward" });
    }
    let mut line = if is_proxy {
        let audience = match forward.text("from") {
            "" if forward.has("allUsers") => "all users",
            "" => "the node's user",
            network => network,
        };
        format!("{listen} is a SOCKS5 and HTTP proxy into the network of {peer}, for {audience}")
    } else {
        format!("{listen} leads to {target} at {peer}")
    };
    line += if forward.has("saved") { "; saved" } else { "; by the configuration" };
    if forward.has("error") {
        line += &format!("; not listening: {}", forward.text("error"));
    } else if is_proxy && listen.parse::<Port>().is_ok_and(|port| !port.addr.ip().is_unspecified()) {
        line += &format!("; a browser can use http://{listen}{}", PATH);
    }
    line
}
