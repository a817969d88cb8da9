//! Implements `warren wake`, which has a router send a Wake-on-LAN packet into its network.

use super::{CtlError, forward::node, limits, own_node::Start, print_progress};
use crate::{app::cli::Wake, engine::settings::lan_service::LanService};

pub(crate) fn wake_device(args: Wake, start: Start<'_>) -> Result<(), CtlError> {
    let service = LanService::wake(&args.mac).map_err(CtlError::Usage)?.service();
    let router = args.router.parse()?;
    let (mut client, _) = node(args.control, &args.bootstrap, start)?;
    // The router accepts the channel once it has sent the packet.
    client.open(router, service, limits::TUNNEL_ANSWER).map_err(super::forward::explain_old_node)?;
    print_progress(&format!("{} has sent the packet that wakes {}", args.router, args.mac))
}
