//! Tests the router for the `warren nat` command, by requesting one port mapping and releasing it again.

use std::time::Duration;

use heapless::LinearMap;
use smol::Executor;
use warren_base::{task, timeout::timeout};

use super::{Config, Event, PortMapper, Protocol, RequestedMapping};
use crate::nat::{
    limits,
    report::{RouterReport, Support},
};

/// Requests a mapping of a UDP port, to learn which protocols the routers of IPv4 and IPv6 support. The
/// timeout is `time`, or `NAT_REPORT_LEAST` if that is longer.
pub async fn probe(port: u16, executor: &Executor<'static>, time: Duration) -> Vec<RouterReport> {
    let (mapper, future) = PortMapper::new(Config::default());
    let task = task::spawn(executor, future);
    mapper.want(vec![RequestedMapping { protocol: Protocol::Udp, internal: port, external: port }]);
    // The key is `is_ipv6`.
    let mut reports: LinearMap<bool, RouterReport, { limits::FAMILIES }> = LinearMap::new();
    let settled = async {
        while let Some(event) = mapper.next().await {
            if let Event::Report(report) = event {
                // A report is final if no mapping is needed, if a protocol works, or if UPnP, the last
                // protocol, has been tried.
                let is_settled = |report: &RouterReport| {
                    let all = [&report.pcp, &report.natpmp, &report.upnp];
                    report.not_needed || all.contains(&&Support::Supported) || report.upnp != Support::Untried
                };
                // The table has a slot for each family.
                let _ = reports.insert(report.is_ipv6, report);
                if reports.is_full() && reports.values().all(is_settled) {
                    return;
                }
            }
        }
    };
    timeout(time.max(limits::NAT_REPORT_LEAST), settled).await;
    mapper.stop().await;
    drop(task);
    [false, true].iter().filter_map(|is_ipv6| reports.remove(is_ipv6)).collect()
}
