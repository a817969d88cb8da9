//! Serves metrics for Prometheus at `/metrics`, a health check at `/healthz`, and a check of readiness at `/readyz`.
//!
//! The numbers are the counters of the node ([`Snapshot`]). They are collected and encoded only on a request.

mod classic;
mod encode;
mod fleet;
mod process;
#[cfg(test)]
mod tests;

use std::{io, net::SocketAddr, sync::Arc, time::Instant};

use smol::Executor;

pub use self::fleet::serve_operator;
use super::{
    http::{HttpServer, Outcome, Request, Response},
    limits,
};
use crate::{
    base::{features, logs, timeout::timeout},
    engine::api::{Handle, Snapshot, typed::Counters},
};

/// The listening server.
pub struct MetricsServer {
    server: HttpServer,
    is_loopback: bool,
}

/// The text format of OpenMetrics.
const OPEN: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The text format of Prometheus before OpenMetrics.
const CLASSIC: &str = "text/plain; version=0.0.4; charset=utf-8";

impl MetricsServer {
    /// Listens at this address.
    pub fn bind(addr: SocketAddr) -> io::Result<Self> {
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

    /// Serves requests until it is dropped.
    pub async fn run(self, executor: Arc<Executor<'static>>, handle: Handle) {
        let Self { server, is_loopback } = self;
        let handler = move |request: Request| {
            let handle = handle.clone();
            async move { Outcome::Response(respond(&request, is_loopback, &handle).await) }
        };
        server.run(executor, handler).await;
    }
}

async fn respond(request: &Request, is_loopback: bool, handle: &Handle) -> Response {
    // Metrics on loopback are not for web pages in a browser on this machine.
    if is_loopback && !request.is_for_this_machine() {
        return Response::text(421, "the Host of a request must be an IP address or localhost\n");
    }
    if !matches!(request.method(), "GET" | "HEAD") {
        return Response::text(405, "only GET and HEAD are supported\n").with("allow", "GET, HEAD");
    }
    match (request.path(), request.path().strip_prefix("/fleet")) {
        ("/metrics", _) => in_format(request, own_metrics(handle).await),
        ("/healthz", _) if snapshot(handle).await.is_some() => Response::text(200, "ok\n"),
        ("/healthz", _) => in_format(request, None),
        ("/readyz", _) => match timeout(limits::SNAPSHOT_TIMEOUT, handle.ready()).await {
            Some(Ok(())) => Response::text(200, "ok\n"),
            Some(Err(why)) => Response::new(503, "text/plain; charset=utf-8", format!("{why}\n")),
            None => in_format(request, None),
        },
        (_, Some(path)) if features::FLEET.is_built => fleet::respond(request, path, handle).await,
        _ => Response::text(404, "only /metrics, /healthz, /readyz and /fleet are served\n"),
    }
}

/// A node that returns no snapshot in time does not do anything else either.
async fn snapshot(handle: &Handle) -> Option<Box<Snapshot>> {
    timeout(limits::SNAPSHOT_TIMEOUT, handle.snapshot()).await.flatten()
}

/// As OpenMetrics text. Writing to a string does not fail.
async fn own_metrics(handle: &Handle) -> Option<String> {
    // The types of a snapshot are those of 0.2, and have no place for this.
    let Counters { lost, reaches, mainline } =
        timeout(limits::SNAPSHOT_TIMEOUT, handle.counters()).await?.ok()?;
    let faults = handle.faults.standing(Instant::now());
    let monitoring = timeout(limits::SNAPSHOT_TIMEOUT, handle.monitoring()).await?.ok()?;
    encode::encode(
        snapshot(handle).await?,
        lost,
        reaches,
        monitoring,
        mainline,
        faults,
        process::Usage::now(),
    )
    .ok()
}

/// Metrics in the format that the client accepts.
fn in_format(request: &Request, text: Option<String>) -> Response {
    let Some(text) = text else { return Response::text(503, "the node does not answer\n") };
    let is_open =
        request.header("accept").is_some_and(|types| types.contains("application/openmetrics-text"));
    let response = match is_open {
        true => Response::new(200, OPEN, text),
        false => Response::new(200, CLASSIC, classic::of(&text)),
    };
    response.with("vary", "accept")
}
