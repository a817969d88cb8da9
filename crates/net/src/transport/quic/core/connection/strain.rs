//! Feeds the byte counters of a connection to its [`Gauge`]. This module reports the symptoms that the gauge
//! finds, so that the node can try another path. The worst symptom is a void: nothing is acknowledged, or
//! most of what is sent is lost.
//!
//! The gauge is read only when the connection is polled for sending anyway, so it needs no timer.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Instant,
};

use libp2p::PeerId;
use quinn_proto::{ConnectionError, Transmit};

use super::ConnectionState;
use crate::transport::{
    gauge::{Counters, Gauge, PathReport, PathReports, Symptom},
    limits::FULL_DATAGRAM_BYTES,
    quic::{
        congestion::Congestion,
        stall::{StallAction, StallTimer},
    },
};

/// Datagrams of at least this many bytes show that data is waiting, since a sender with a backlog fills them
/// to within a few bytes of its MTU. Acknowledgements, chat messages and keystrokes make smaller datagrams.
const LARGE_DATAGRAM_BYTES: usize = 1100;

/// The gauge of one connection, with the counters that quinn-proto does not keep.
pub(super) struct PathMonitor {
    gauge: Gauge,
    peer: PeerId,
    /// Where the symptoms are reported. All connections of the transport share it.
    reports: PathReports,
    /// Whether the connection's packets currently vanish. It is shared with the reports.
    is_void: Arc<AtomicBool>,
    stall_timer: StallTimer,
    /// Whether the connection is stalled. It takes the place of `is_void` in the report of a stall.
    is_stalled: Arc<AtomicBool>,
    /// The bytes that were sent and received in large datagrams. Both totals wrap.
    large_sent: u32,
    large_received: u32,
    /// When a full datagram, one of at least [`FULL_DATAGRAM_BYTES`], was last sent.
    last_full_sent: Option<Instant>,
}

impl PathMonitor {
    pub(super) fn on_written(&mut self) {
        self.stall_timer.on_written();
    }

    pub(super) fn on_received(&mut self, datagram_bytes: usize, now: Instant) {
        if self.stall_timer.on_received(now) {
            self.is_stalled.store(false, Relaxed);
        }
        if datagram_bytes >= LARGE_DATAGRAM_BYTES {
            self.large_received = self.large_received.wrapping_add(datagram_bytes as u32);
        }
    }

    pub(super) fn on_sent(&mut self, transmit: &Transmit, now: Instant) {
        self.stall_timer.on_sent(now);
        let datagram_bytes = transmit.segment_size.unwrap_or(transmit.size);
        if datagram_bytes >= LARGE_DATAGRAM_BYTES {
            self.large_sent = self.large_sent.wrapping_add(transmit.size as u32);
        }
        if datagram_bytes >= FULL_DATAGRAM_BYTES {
            self.last_full_sent = Some(now);
        }
    }
}

impl ConnectionState {
    /// Starts reporting this connection's symptoms to `reports`.
    pub(in crate::transport::quic) fn monitor_path(&mut self, peer: PeerId, reports: PathReports) {
        self.path_monitor = Some(PathMonitor {
            gauge: Gauge::new(self.last_received_at),
            peer,
            reports,
            is_void: Arc::default(),
            stall_timer: StallTimer::default(),
            is_stalled: Arc::default(),
            large_sent: 0,
            large_received: 0,
            last_full_sent: None,
        });
    }

    /// Updates `is_void`. At the end of one of the gauge's measuring periods, also reports the symptom if
    /// there is one.
    pub(super) fn read_gauge(&mut self, now: Instant) {
        let Some(monitor) = &mut self.path_monitor else { return };
        let was_void = monitor.is_void.load(Relaxed);
        // During a void the counters are read at each call, to notice its end at once.
        let is_reading_due = was_void || monitor.gauge.is_period_over(now);
        if self.end_reason.is_some() || !is_reading_due {
            return;
        }
        let stats = self.quic.stats();
        let counters = Counters {
            sent: stats.udp_tx.bytes as u32,
            received: stats.udp_rx.bytes as u32,
            lost: stats.path.lost_bytes as u32,
            large_sent: monitor.large_sent,
            large_received: monitor.large_received,
            acks: stats.frame_rx.acks as u32,
        };
        // A path that drops only full datagrams still delivers small ones, whose acknowledgements prove
        // nothing. So if a full datagram was ever sent, a void lasts until the peer acknowledges a full one
        // after the latest was sent.
        let is_full_unacknowledged = |sent_at: Instant| {
            Congestion::last_full_acknowledgement(&self.quic)
                .is_none_or(|acknowledged_at| acknowledged_at <= sent_at)
        };
        let stays_void = was_void && monitor.last_full_sent.is_some_and(is_full_unacknowledged);
        if !stays_void && monitor.gauge.is_delivering(counters) {
            monitor.is_void.store(false, Relaxed);
        }
        if monitor.gauge.is_period_over(now)
            && let Some(symptom) = monitor.gauge.end_period(counters, now)
        {
            monitor.is_void.store(stays_void || symptom == Symptom::Void, Relaxed);
            self.report(symptom);
        }
    }

    /// Returns when [`Self::poll_stall`] has work to do.
    pub(super) fn stall_deadline(&self) -> Option<Instant> {
        self.path_monitor.as_ref()?.stall_timer.next_timeout(self.quic.rtt())
    }

    /// Sends a ping if a flow has paused, and reports a stall.
    pub(super) fn poll_stall(&mut self, now: Instant) {
        let (Some(monitor), None) = (&mut self.path_monitor, &self.end_reason) else { return };
        match monitor.stall_timer.poll(now, self.quic.rtt()) {
            Some(StallAction::Ping) => self.quic.ping(),
            Some(StallAction::Report) => {
                monitor.is_stalled.store(true, Relaxed);
                self.report(Symptom::Stall);
            }
            None => {}
        }
    }

    /// Handles the loss of the connection.
    ///
    /// A stateless reset shows that the peer has given up the connection, and that its notice of that has not
    /// arrived. This is reported, because it is the only symptom that this node sees if large packets vanish
    /// on their way here. The connection may time out before that reset comes, which is reported as well.
    pub(super) fn on_lost(&mut self, reason: ConnectionError) {
        if self.end_reason.is_none() {
            match reason {
                ConnectionError::TimedOut => self.report(Symptom::Timeout),
                ConnectionError::Reset => self.report(Symptom::Void),
                _ => {}
            }
        }
        self.mark_lost(reason);
    }

    fn report(&self, symptom: Symptom) {
        if let Some(PathMonitor { peer, reports, is_void, is_stalled, .. }) = &self.path_monitor {
            let is_void = if symptom == Symptom::Stall { is_stalled } else { is_void };
            let ip = self.remote.ip().to_canonical();
            reports.report(PathReport { peer: *peer, ip, symptom, is_void: Arc::clone(is_void) });
        }
    }
}
