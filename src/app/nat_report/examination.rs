//! Runs the tests of `warren nat`: sends STUN requests from a socket of its own, and tries one port mapping
//! at the router.

use std::{
    future::poll_fn,
    net::SocketAddr,
    task::{Poll, ready},
    time::{Duration, Instant},
};

use heapless::LinearMap;
use libp2p::{Transport as _, core::transport::ListenerId, identity::Keypair};
use smol::Executor;
use warren_base::{logs, task, timeout::timeout};
use warren_engine::api::remedy;
use warren_net::internal::{
    named_hosts::NamedHost,
    nat::{
        limits::FAMILIES,
        portmap,
        report::NatSummary,
        stun::{
            Family,
            driver::{self, Event},
            verdict::{Filtering, Verdict},
        },
        uplinks::Uplinks,
    },
    outcomes::DialOutcome,
    transport::{
        self,
        quic::{self, DatagramKind},
    },
};

use super::NatReport;
use crate::app::config::subcommands::NatConfig;

/// How long `warren nat` may take. The tests of NAT filtering take 2.5 s.
const NAT_REPORT: Duration = Duration::from_secs(6);

/// How long `warren nat` waits to learn the IPv6 prefix of a NAT64. A router advertisement can carry that
/// prefix, and routers delay an advertisement by up to 3.5 s.
const NAT64_REPORT: Duration = Duration::from_secs(4);

/// What STUN has found out about the NAT of each IP family.
type Verdicts = LinearMap<Family, Verdict, { FAMILIES }>;

/// Examines the network for at most [`NAT_REPORT`]. A machine without IPv4 first waits up to
/// `NAT64_REPORT` to find a NAT64, the provider's gateway from IPv6 to IPv4.
///
/// # Errors
/// Fails if no socket can be opened, or the system provides no random numbers. The error is a message for
/// humans.
pub(crate) fn run(config: &NatConfig) -> Result<NatReport, String> {
    let executor = Executor::new();
    smol::future::block_on(executor.run(examine(config, &executor)))
}

async fn examine(config: &NatConfig, executor: &Executor<'static>) -> Result<NatReport, String> {
    let interfaces = transport::local_networks().unwrap_or_default();
    let (mut quic, driver) = quic::Transport::new(&Keypair::generate_ed25519()).map_err(|e| e.to_string())?;
    let stun_sockets = quic.datagrams(DatagramKind::Stun);
    // The uplinks are this machine's routes to the IPv4 Internet. Without one, wait for a NAT64 to be found.
    let mut uplinks = Uplinks::start(stun_sockets.uplinks().clone());
    let found = poll_fn(|cx| {
        while uplinks.lacks_nat64() {
            ready!(uplinks.poll(cx));
        }
        Poll::Ready(())
    });
    timeout(NAT64_REPORT, found).await;
    let quic_task = task::spawn(executor, driver);
    for addr in &config.listen {
        // A machine without IPv6 still has IPv4.
        if let Err(e) = quic.listen_on(ListenerId::next(), addr.clone()) {
            logs::info!("no STUN requests from {addr}: {e}");
        }
    }
    let stun_config = driver::Config {
        servers: config.servers.clone(),
        // Treat all servers as configured by the user, so that each failure is reported.
        named: config.servers.len(),
        ..driver::Config::default()
    };
    let (driver, stun) = driver::new(stun_sockets, stun_config).map_err(|e| e.to_string())?;
    let stun_task = task::spawn(executor, driver);
    // Reporting a change of this machine's addresses makes the STUN driver run its tests.
    stun.addresses_changed();
    let mut verdicts = Verdicts::new();
    let begun = Instant::now();
    if !config.servers.is_empty() {
        timeout(NAT_REPORT, collect_verdicts(&stun.events, &mut verdicts)).await;
    }
    // The router is asked to map the port of the QUIC socket, which hole punches share.
    let port = quic.datagrams(DatagramKind::Punch).local_addrs().first().map(SocketAddr::port);
    let routers = match port {
        Some(port) if config.portmap => {
            portmap::probe(port, executor, NAT_REPORT.saturating_sub(begun.elapsed())).await
        }
        _ => Vec::new(),
    };
    logs::debug!("the examination took {:.1} s", begun.elapsed().as_secs_f64());
    let hosts = stun.named.report(Instant::now());
    let is_unknown =
        |host: &NamedHost| host.cause.as_ref().is_some_and(|cause| cause.outcome == DialOutcome::UnknownName);
    let has_no_servers = hosts.iter().all(is_unknown);
    drop((quic_task, stun_task));
    Ok(NatReport {
        interfaces,
        uplinks: uplinks.infos(),
        lacks_nat64: uplinks.lacks_nat64(),
        nats: Family::ALL.iter().filter_map(|family| verdicts.get(family)).map(NatSummary::of).collect(),
        has_no_servers,
        routers,
        advice: if has_no_servers { hosts.first().map(remedy) } else { None },
    })
}

/// Collects verdicts until each IP family has one that also says how its NAT filters inbound packets.
async fn collect_verdicts(events: &async_channel::Receiver<Event>, verdicts: &mut Verdicts) {
    while let Ok(event) = events.recv().await {
        let Event::Verdict(verdict) = event else { continue };
        // The table has a slot for each family.
        let _ = verdicts.insert(verdict.family, *verdict);
        let is_known = |verdict: &Verdict| verdict.filtering != Filtering::Unknown;
        if verdicts.is_full() && verdicts.values().all(is_known) {
            return;
        }
    }
}
