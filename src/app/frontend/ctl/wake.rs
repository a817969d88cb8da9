//! Implements `warren wake`, which has a router send a Wake-on-LAN packet into its network.

use warren_tunnels::{LanService, Service};

use super::{CtlError, forward::node, limits, own_node::Start, print_json, print_progress};
use crate::app::{cli::Wake, frontend::json::Upgrade};

pub(crate) fn wake_device(args: Wake, start: Start<'_>) -> Result<(), CtlError> {
    let service = Service::Lan(LanService::wake(&args.mac).map_err(CtlError::Usage)?);
    let router = args.router.parse()?;
    let (mut client, _) = node(args.control, &args.bootstrap, start)?;
    // The router accepts the channel once it has sent the packet.
    client.answer_timeout = limits::TUNNEL_ANSWER;
    let answer = client.upgrade(&Upgrade::Open(router, service));
    if args.json {
        return print_json(answer);
    }
    answer?;
    print_progress(&format!("{} has sent the packet that wakes {}", args.router, args.mac))
}
