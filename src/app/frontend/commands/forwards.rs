//! Defines the JSON commands behind `warren forward`, `forward --save` and `forward --undo`.

use warren_engine::api::{Command, ForwardCommand};
use warren_tunnels::{Audience, ForwardEnds, LanService};

use super::row::{Row, command};
use crate::app::frontend::json::{BadLine, Fields};

pub(super) const LIST: Row = command("forwards", |_| Ok(Command::Tunnel(ForwardCommand::List.into())));

pub(super) const SAVE: Row = command("save_forward", save);

pub(super) const REMOVE: Row = command("remove_forward", |f| {
    let listen = f.text("listen")?.parse().map_err(bad)?;
    Ok(Command::Tunnel(ForwardCommand::Remove(listen).into()))
});

fn save(fields: &Fields) -> Result<Command, BadLine> {
    let local = fields.text("listen")?;
    let target = fields.text("target")?;
    let audience = Audience::new(fields.flag("allUsers")?, fields.optional("from")?).map_err(bad)?;
    let ends = match audience {
        _ if target == LanService::Socks.name() => ForwardEnds::proxy(local, audience),
        Audience::Owner => ForwardEnds::parse(local, target),
        _ => Err("only a proxy tells its clients apart; a port is open to all who reach it".into()),
    };
    Ok(Command::Tunnel(ForwardCommand::Save(fields.parsed("peer")?, ends.map_err(bad)?).into()))
}

fn bad(why: String) -> BadLine {
    BadLine::new("bad_value", why)
}
