//! Lets operators control and monitor this node remotely.
//!
//! An operator connects through a tunnel, which the node hands over as a `Call`. This module passes it to the
//! code that serves the control socket's JSON commands, or to the code that writes the metrics.

use std::{os::fd::OwnedFd, sync::Arc};

use smol::{Executor, Task, future};
use warren_base::{logs, optional::run_if};
use warren_engine::api::{Command, Handle, TunnelCommand};
use warren_model::features::PAIRING;
use warren_tunnels::{Call, Service};

use super::{control, metrics};

/// Maximum number of operator connections. Each costs as much as a client of the control socket.
const FLEET_CLIENTS: usize = 8;

/// Registers the control and metrics services, and serves operators until the node stops.
pub(crate) async fn serve(handle: Handle, executor: Arc<Executor<'static>>) {
    let (calls, queue) = async_channel::bounded(FLEET_CLIENTS);
    for service in [Service::Control, Service::Metrics] {
        // With an empty `from`, only the peers that the configuration allows may call.
        let serve = TunnelCommand::Serve { service, from: Vec::new(), calls: calls.clone() };
        // The node may have stopped.
        let _ = handle.enqueue(Command::Tunnel(serve)).await;
    }
    let mut clients: Vec<Task<()>> = Vec::new();
    while let Ok(Call { peer, service, socket }) = queue.recv().await {
        clients.retain(|client| !client.is_finished());
        let socket = OwnedFd::from(socket);
        let client: future::Boxed<()> = match service {
            _ if clients.len() >= FLEET_CLIENTS => {
                let message = format!("there are {} clients already; try again later", clients.len());
                control::refuse(&socket.into(), &message);
                continue;
            }
            Service::Control => {
                logs::info!("the operator {peer} controls this node");
                let handle = handle.clone();
                Box::pin(async move {
                    let has_files = run_if(|| PAIRING.is_built, may_download(&handle, peer)).await;
                    control::serve_operator(socket.into(), handle, has_files == Some(true)).await;
                })
            }
            _ => Box::pin(metrics::serve_operator(socket, handle.clone())),
        };
        clients.push(executor.spawn(client));
    }
}

/// Returns whether an operator may download files from this node.
///
/// `--operator` alone gives no access to files. The operator also has to be a contact, or to have its
/// permission from `warren allow`.
async fn may_download(handle: &Handle, peer: libp2p::PeerId) -> bool {
    use warren_model::{Permission, grantee::Grantee};

    let Ok(holders) = handle.permissions().await else { return false };
    let operator = Permission::Operator.to_string();
    let entry = holders.iter().find(|holder| holder.grantee == Grantee::Peer(peer));
    // Only a contact has a `name`. `permissions` are the stored ones, and `configured` are those from the
    // command line and the configuration file.
    let is_contact = entry.is_some_and(|entry| entry.name.is_some());
    let has_stored_permission = entry.is_some_and(|entry| entry.permissions.contains(&operator));
    let options_name_an_operator = holders.iter().any(|holder| holder.configured.contains(&operator));
    is_contact || has_stored_permission || !options_name_an_operator
}
