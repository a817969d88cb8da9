//! Reads the gauge of a connection whenever that is awake anyway.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Instant,
};

use libp2p::PeerId;
use quinn_proto::ConnectionError;

use super::ConnectionState;
use crate::net::transport::gauge::{Gauge, Strain, Strains, Symptom};

pub(super) struct Watch {
    gauge: Gauge,
    peer: PeerId,
    strains: Strains,
    is_void: Arc<AtomicBool>,
}

impl ConnectionState {
    pub(in crate::net::transport::quic) fn watch(&mut self, peer: PeerId, strains: Strains) {
        self.watch = Some(Watch { gauge: Gauge::new(self.received), peer, strains, is_void: Arc::default() });
    }

    pub(super) fn read_gauge(&mut self, now: Instant) {
        let Some(Watch { gauge, is_void, .. }) = &mut self.watch else { return };
        if self.lost.is_some() || !gauge.is_due(now) && !is_void.load(Relaxed) {
            return;
        }
        let stats = self.quic.stats();
        let (sent, received) = (stats.udp_tx, stats.udp_rx);
        let counters = [
            sent.bytes,
            received.bytes,
            stats.path.lost_bytes,
            sent.datagrams,
            received.datagrams,
            stats.frame_rx.acks,
        ];
        let counters = counters.map(|count| count as u32);
        if gauge.is_passing(counters) {
            is_void.store(false, Relaxed);
        }
        if gauge.is_due(now)
            && let Some(symptom) = gauge.read(counters, now)
        {
            is_void.store(symptom == Symptom::Void, Relaxed);
            self.report(symptom);
        }
    }

    /// A reset shows that the peer has given the connection up, and that its word of that has not arrived. If large
    /// packets vanish on the way here, this node sees no other symptom.
    pub(super) fn on_lost(&mut self, reason: ConnectionError) {
        if matches!(reason, ConnectionError::Reset) && self.lost.is_none() {
            self.report(Symptom::Void);
        }
        self.set_lost(reason);
    }

    fn report(&self, symptom: Symptom) {
        if let Some(Watch { peer, strains, is_void, .. }) = &self.watch {
            let ip = self.remote.ip().to_canonical();
            strains.report(Strain { peer: *peer, ip, symptom, is_void: Arc::clone(is_void) });
        }
    }
}
