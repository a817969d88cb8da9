//! Reads the fields in which a client describes its own session, so that a command does not end it unasked.

use warren_engine::api::{Command, Session};
use warren_model::features;
use warren_tunnels::Login;

use super::row::switch;
use crate::app::{
    cli::Spec,
    frontend::json::{self, BadLine, Fields},
};

pub(super) const YES: Spec = switch("yes", "do not ask if that ends this session");

/// Attaches the client's session to a command that may end it.
pub(super) fn attach(command: Command, fields: &Fields) -> Result<Command, BadLine> {
    if !features::HAS_TUNNELS || !command.may_end_session() {
        return Ok(command);
    }
    let port = |name: &str| {
        let no_port = |_| BadLine::new("bad_value", format!("'{name}' is no port"));
        fields.number(name)?.map(u16::try_from).transpose().map_err(no_port)
    };
    let client_port = port("loginFrom")?;
    let login = port("loginTo")?.map(|server_port| Login { client_port, server_port });
    let caller = fields.optional("caller")?.map(|peer| json::value("caller", peer)).transpose()?;
    if login.is_none() && caller.is_none() {
        return Ok(command);
    }
    Ok(Command::InSession(Box::new(Session { login, caller }), Box::new(command)))
}
