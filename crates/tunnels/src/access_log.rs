//! Logs the connections that peers make through this node, and those that are refused.
//!
//! A router keeps its log in some 64 KiB of memory, so the number of lines is limited. Each [`Kind`] has a
//! limit of its own, so that strangers cannot crowd out the lines about the peers that have permissions.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use warren_base::{
    flat::FlatMap,
    logs,
    mutex::Mutex,
    rate_limit::{Bucket, Rate, Tally},
};

use crate::{channel::Reason, lan_service::LanService, refusal::refused_target, settings::Service};

/// The rate of equal lines. A browser opens connections to one port all the time, and must not use up
/// [`LINES`].
const EQUAL_LINES: Rate = Rate { burst: 6, interval: Duration::from_secs(5 * 60) };

/// Maximum number of different lines whose rate is remembered.
const REMEMBERED_LINES: usize = 32;

/// The rate of the lines of one [`Kind`]. At 150 bytes a line, it allows 18 kB an hour.
const LINES: Rate = Rate { burst: 40, interval: Duration::from_secs(30) };

/// The rate of the lines about strangers. Anybody can cause them, so they take days to fill a router's log.
const STRANGER_LINES: Rate = Rate { burst: 10, interval: Duration::from_secs(30 * 60) };

/// Minimum interval between two lines that count the omitted ones.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(30 * 60);

#[derive(Clone, Copy)]
enum Kind {
    Connected,
    Refused,
    /// The refusal of a peer that has no permission at all.
    Stranger,
}

/// A handle to the log, which all tunnels of a node share.
#[derive(Clone, Default)]
pub(crate) struct AccessLog(Arc<Mutex<Limits>>);

#[derive(Default)]
struct Limits {
    by_line: FlatMap<String, Bucket>,
    by_kind: [Option<Bucket>; 3],
    omitted: Tally,
}

impl AccessLog {
    /// Logs that a peer's channel with this name is connected to `service`, unless that is a call.
    pub(crate) fn connected(&self, peer: &str, name: &str, service: &Service, now: Instant) {
        let line = match service {
            Service::Port(_) if name == service.to_string() => format!("{peer} connected to {service}"),
            Service::Port(_) => format!("{peer} connected to {} at {service}", shown(name)),
            Service::Lan(LanService::Wake(_)) => format!("{peer} used {service}"),
            _ => return,
        };
        self.write(Kind::Connected, line, now);
    }

    /// Logs why a peer's channel with this name was not connected.
    pub(crate) fn refused(&self, peer: &str, name: &str, reason: Reason, now: Instant) {
        let why = match reason {
            // The peer has given up.
            Reason::Lost | Reason::Unsupported => return,
            Reason::Denied | Reason::ThisMachine | Reason::Broadcast => "not allowed",
            Reason::Expired => "its permission has expired",
            Reason::ForeignName => "the name is in no domain of this home",
            Reason::UnknownName => "no device has this name",
            Reason::Refused => "nothing listens there",
            Reason::Unreachable | Reason::TimedOut => "no answer",
            Reason::Busy => "too many connections",
        };
        let target = LanService::parse(name).and_then(|service| refused_target(&service, reason));
        let target = target.as_deref().unwrap_or(shown(name));
        self.write(Kind::Refused, format!("{peer} was refused {target}: {why}"), now);
    }

    /// Logs the refusal of a peer that has no permission at all.
    pub(crate) fn refused_tunnel(&self, peer: &str, has_expired: bool, now: Instant) {
        if has_expired {
            self.write(Kind::Refused, format!("{peer} was refused: its permission has expired"), now);
        } else {
            self.write(Kind::Stranger, format!("{peer} was refused: it has no permission"), now);
        }
    }

    /// Logs the number of omitted lines, if that is due.
    pub(crate) fn poll(&self, now: Instant) {
        let omitted = self.0.lock().omitted.take(now, now + SUMMARY_INTERVAL);
        if let Some(count) = omitted {
            logs::access(format_args!("connections and refusals that were too frequent to log: {count}"));
        }
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.0.lock().omitted.due()
    }

    fn write(&self, kind: Kind, line: String, now: Instant) {
        let is_admitted = self.0.lock().admit(kind, &line, now);
        if is_admitted {
            logs::access(format_args!("{line}"));
        } else {
            logs::debug!("{line}");
        }
    }
}

impl Limits {
    fn admit(&mut self, kind: Kind, line: &str, now: Instant) -> bool {
        let rate = if matches!(kind, Kind::Stranger) { STRANGER_LINES } else { LINES };
        let is_admitted = EQUAL_LINES.admit_key(&mut self.by_line, REMEMBERED_LINES, line.into(), now)
            && rate.admit(&mut self.by_kind[kind as usize], now);
        self.omitted.add(usize::from(!is_admitted));
        is_admitted
    }
}

/// Returns the name of a channel as users write it.
fn shown(name: &str) -> &str {
    LanService::host_and_port(name).unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_strangers_nor_a_busy_port_crowd_out_a_login() {
        let mut limits = Limits::default();
        let now = Instant::now();
        let strangers = (0..1000).filter(|peer| limits.admit(Kind::Stranger, &peer.to_string(), now)).count();
        let downloads = (0..1000).filter(|_| limits.admit(Kind::Connected, "80", now)).count();
        assert_eq!([strangers, downloads, limits.omitted.count()], [10, 6, 1984]);
        assert!(limits.admit(Kind::Connected, "22", now) && limits.admit(Kind::Refused, "23", now));
    }
}
