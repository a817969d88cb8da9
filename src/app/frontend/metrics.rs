//! Serves metrics for Prometheus at `/metrics`, a health check at `/healthz`, and a check of readiness at
//! `/readyz`.
//!
//! The numbers are the node's counters ([`Snapshot`]), which are collected and encoded only on request.
//! `/fleet` serves the metrics of the fleet.

mod classic;
mod encode;
mod fleet;
mod process;
#[cfg(test)]
mod tests;

use std::{io, net::SocketAddr, sync::Arc, time::Instant};

use smol::Executor;
use warren_base::{logs, timeout::timeout};
use warren_engine::api::{Handle, Snapshot};
use warren_model::features;

pub(crate) use self::fleet::serve_operator;
use super::{
    http::{HttpServer, Outcome, Request, Response},
    limits,
};

/// The listening server.
pub(crate) struct MetricsServer {
    server: HttpServer,
    is_loopback: bool,
}

/// The media type of the OpenMetrics text format.
const OPENMETRICS_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The media type of the text format that Prometheus used before OpenMetrics.
const CLASSIC_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

impl MetricsServer {
    /// Listens at this address.
    pub(crate) fn bind(addr: SocketAddr) -> io::Result<Self> {
        let server = HttpServer::bind(addr)?;
        let addr = server.local_addr()?;
        let is_loopback = addr.ip().is_loopback();
        if !is_loopback {
            logs::warn!(
                "--metrics {addr}: whoever reaches this address can read the names of the rooms and their traffic"
            );
        }
        logs::info!("metrics are at http://{addr}/metrics");
        Ok(Self { server, is_loopback })
    }

    /// Serves requests until the future is dropped.
    pub(crate) async fn run(self, executor: Arc<Executor<'static>>, handle: Handle) {
        let Self { server, is_loopback } = self;
        let handler = move |request: Request| {
            let handle = handle.clone();
            async move { Outcome::Response(respond(&request, is_loopback, &handle).await) }
        };
        server.run(executor, handler).await;
    }
}

async fn respond(request: &Request, is_loopback: bool, handle: &Handle) -> Response {
    // Web pages in a browser on this machine must not be able to read metrics that are served on loopback.
    if is_loopback && !request.is_for_this_machine() {
        return Response::text(421, "the Host of a request must be an IP address or localhost\n");
    }
    if !matches!(request.method(), "GET" | "HEAD") {
        return Response::text(405, "only GET and HEAD are supported\n").with("allow", "GET, HEAD");
    }
    match (request.path(), request.path().strip_prefix("/fleet")) {
        ("/metrics", _) => metrics_response(request, own_metrics(handle).await),
        ("/healthz", _) if snapshot(handle).await.is_some() => Response::text(200, "ok\n"),
        ("/healthz", _) => metrics_response(request, None),
        ("/readyz", _) => match timeout(limits::SNAPSHOT_TIMEOUT, handle.ready()).await {
            Some(Ok(())) => Response::text(200, "ok\n"),
            Some(Err(why)) => Response::new(503, "text/plain; charset=utf-8", format!("{why}\n")),
            None => metrics_response(request, None),
        },
        (_, Some(path)) if features::FLEET.is_built => fleet::respond(request, path, handle).await,
        _ => Response::text(404, "only /metrics, /healthz, /readyz and /fleet are served\n"),
    }
}

/// Returns a snapshot, or `None` if the node does not answer in time. Such a node does nothing else either.
async fn snapshot(handle: &Handle) -> Option<Box<Snapshot>> {
    timeout(limits::SNAPSHOT_TIMEOUT, handle.snapshot()).await.flatten()
}

/// Returns this node's metrics as OpenMetrics text, or `None` if the node does not answer. Encoding cannot
/// fail, since it writes to a string.
async fn own_metrics(handle: &Handle) -> Option<String> {
    let snapshot = snapshot(handle).await?;
    encode::encode(snapshot, handle.faults.active(Instant::now()), process::Usage::now()).ok()
}

/// Responds with OpenMetrics text, converted to the older format unless the client accepts OpenMetrics.
/// Without a text, responds that the node does not answer.
fn metrics_response(request: &Request, text: Option<String>) -> Response {
    let Some(text) = text else { return Response::text(503, "the node does not answer\n") };
    let accepts_openmetrics =
        request.header("accept").is_some_and(|types| types.contains("application/openmetrics-text"));
    let response = if accepts_openmetrics {
        Response::new(200, OPENMETRICS_TYPE, text)
    } else {
        Response::new(200, CLASSIC_TYPE, classic::from_openmetrics(&text))
    };
    response.with("vary", "accept")
}
