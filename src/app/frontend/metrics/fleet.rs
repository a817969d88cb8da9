//! Serves the metrics of an operator's fleet at one address.
//!
//! `/fleet` lists the nodes for Prometheus (`http_sd_configs`), and `/fleet/PEER` fetches the metrics of one
//! node through a tunnel.

use std::os::fd::OwnedFd;

use libp2p::PeerId;
use warren_base::timeout::timeout;
use warren_engine::api::{Command, Handle, TunnelCommand};
use warren_tunnels::{OpenChannel, Service};

use super::{metrics_response, own_metrics};
use crate::app::frontend::{
    http::{Request, Response},
    json, limits,
    stdio::{Lines, Output},
};

/// Maximum size of the metrics of one node of a fleet. A node with the maximum number of rooms needs less
/// than half.
const FLEET_METRICS_BYTES: usize = 512 * 1024;

/// Responds to a request under `/fleet`. `path` is the rest of the requested path.
pub(super) async fn respond(request: &Request, path: &str, handle: &Handle) -> Response {
    // With `true`, the members of all rooms count as the fleet unless `--fleet` is given.
    let Ok(nodes) = handle.fleet(true).await else { return metrics_response(request, None) };
    if path.is_empty() {
        let host = request.header("host").unwrap_or_default();
        let mut targets = Vec::new();
        for (peer, nick) in &nodes {
            targets.push(json::scrape_target(
                host,
                &peer.to_base58(),
                nick.as_ref().map_or("", |nick| nick.as_str()),
            ));
        }
        return Response::new(200, "application/json", format!("[{}]\n", targets.join(",\n")));
    }
    match nodes.iter().position(|(peer, _)| path.strip_prefix('/') == Some(&peer.to_base58())) {
        // The first node of the list is this one.
        Some(0) => metrics_response(request, own_metrics(handle).await),
        // After a timeout, `text` is `None`, for which the response says that the node does not answer.
        Some(at) => match timeout(limits::FLEET_SCRAPE, fetch(nodes[at].0, handle)).await.transpose() {
            Ok(text) => metrics_response(request, text),
            Err(why) => Response::text(503, &(why + "\n")),
        },
        None => Response::text(404, "no such node is in the fleet; /fleet lists them\n"),
    }
}

/// Fetches a node's metrics as OpenMetrics text through a tunnel. The error is a message for the scraper.
async fn fetch(peer: PeerId, handle: &Handle) -> Result<String, String> {
    let (open, ours) = OpenChannel::with_socket_pair(peer, Service::Metrics).map_err(|e| e.to_string())?;
    handle
        .request(Command::Tunnel(TunnelCommand::Open(open)))
        .await
        .map_err(|refusal| refusal.to_string())?;
    let mut input = Lines::new(ours.into());
    let mut text = Vec::new();
    while let Ok(bytes) = input.bytes().await
        && !bytes.is_empty()
        && text.len() < FLEET_METRICS_BYTES
    {
        text.extend_from_slice(&bytes);
    }
    let whole = String::from_utf8(text).ok().filter(|text| text.ends_with("# EOF\n"));
    whole.ok_or_else(|| format!("{peer} has sent no complete metrics; it may be built without them"))
}

/// Writes this node's metrics to a tunnel, for an operator that fetches them.
pub(crate) async fn serve_operator(socket: OwnedFd, handle: Handle) {
    if let Some(text) = own_metrics(&handle).await {
        // A failed write needs no handling: the operator notices that the text lacks its `# EOF`.
        timeout(limits::FLEET_SCRAPE, Output::new(socket).write_all(text.as_bytes())).await;
    }
}
