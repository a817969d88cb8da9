//! Encodes a snapshot of the node as OpenMetrics text, with names and units that follow the conventions of
//! Prometheus.
//!
//! The node does not update a registry as it runs. Each scrape builds a new one, whose collectors write out
//! the values that were just fetched from the node.
//!
//! Most metrics are explained by their help texts.

use std::fmt::{Error, Result};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, text},
    metrics::MetricType,
    registry::{Registry, Unit},
};
use warren_base::{
    accounts,
    faults::{ActiveFault, Kind},
    memory,
};
use warren_engine::api::{MainlineStatus, MonitoredDevice, RoomSnapshot, Snapshot};
use warren_model::features;
use warren_net::internal::named_hosts::{HostState, NamedHost};
use warren_peers::relay_services;

use super::process::Usage;

/// Encodes all metrics as text.
pub(super) fn encode(
    snapshot: Box<Snapshot>,
    faults: Vec<ActiveFault>,
    usage: Usage,
) -> std::result::Result<String, Error> {
    let mut text = String::with_capacity(16 * 1024);
    let mut warren = Registry::with_prefix("warren");
    warren.register_collector(Box::new(MetricSource(snapshot)));
    warren.register_collector(Box::new(MetricSource(faults)));
    text::encode_registry(&mut text, &warren)?;
    let mut process = Registry::with_prefix("process");
    process.register_collector(Box::new(MetricSource(usage)));
    text::encode_registry(&mut text, &process)?;
    text::encode_eof(&mut text)?;
    Ok(text)
}

/// Wraps some of the fetched values, so that [`Collector`] can be implemented for them.
struct MetricSource<T>(T);

/// A collector must implement `Debug`. Deriving it would link in the `Debug` code of everything in a
/// snapshot.
impl<T> std::fmt::Debug for MetricSource<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> Result {
        f.write_str("MetricSource")
    }
}

/// Writes metrics, one after the other.
struct Encoder<'a>(DescriptorEncoder<'a>);

/// The values of a sample's labels, and the sample's own value.
type Sample<'a, const N: usize> = ([&'a str; N], u64);

impl Encoder<'_> {
    fn gauge(&mut self, name: &str, help: &str, value: u64) -> Result {
        self.0.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)
    }

    fn counter(&mut self, name: &str, help: &str, value: impl Into<u64>) -> Result {
        write_counter(&mut self.0.encode_descriptor(name, help, None, MetricType::Counter)?, value.into())
    }

    /// Writes a family of gauges. `labels` are the names of the labels, whose values are in each sample.
    fn gauges<'s, const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        labels: [&str; N],
        samples: impl IntoIterator<Item = Sample<'s, N>>,
    ) -> Result {
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (values, value) in samples {
            sample(&mut family, &labels, &values, value, write_gauge)?;
        }
        Ok(())
    }

    fn counters<'s, const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        labels: [&str; N],
        samples: impl IntoIterator<Item = Sample<'s, N>>,
    ) -> Result {
        self.counters_in(None, name, help, labels, samples)
    }

    /// Writes a family of counters, optionally with a unit, which becomes a suffix of the name.
    fn counters_in<'s, const N: usize>(
        &mut self,
        unit: Option<&Unit>,
        name: &str,
        help: &str,
        labels: [&str; N],
        samples: impl IntoIterator<Item = Sample<'s, N>>,
    ) -> Result {
        let mut family = self.0.encode_descriptor(name, help, unit, MetricType::Counter)?;
        for (values, value) in samples {
            sample(&mut family, &labels, &values, value, write_counter)?;
        }
        Ok(())
    }
}

/// Writes one sample of a metric family. `write` encodes the value as a gauge or as a counter.
fn sample(
    family: &mut MetricEncoder<'_>,
    labels: &[&str],
    values: &[&str],
    value: u64,
    write: fn(&mut MetricEncoder<'_>, u64) -> Result,
) -> Result {
    let labels: Vec<(&str, &str)> = labels.iter().copied().zip(values.iter().copied()).collect();
    write(&mut family.encode_family(&labels)?, value)
}

fn write_gauge(metric: &mut MetricEncoder<'_>, value: u64) -> Result {
    metric.encode_gauge(&value)
}

fn write_counter(metric: &mut MetricEncoder<'_>, value: u64) -> Result {
    metric.encode_counter::<NoLabelSet, u64, u64>(&value, None)
}

fn relay(encoder: &mut Encoder<'_>, snapshot: &Snapshot) -> Result {
    encoder.gauge(
        "relay_registrations",
        "Registrations at this rendezvous point",
        snapshot.registrations as u64,
    )?;
    let refusals = relay_services::REQUESTS
        .iter()
        .zip(snapshot.refusals)
        .map(|(request, count)| ([*request], count.into()));
    encoder.counters("relay_refusals", "Requests that were past a limit of this relay", ["request"], refusals)
}

fn devices(encoder: &mut Encoder<'_>, Snapshot { devices, waiting_leaves, .. }: &Snapshot) -> Result {
    let versions = devices.iter().filter_map(|device| {
        Some(([device.room.as_str(), &device.name, &device.peer, device.version.as_ref()?], 1))
    });
    encoder.gauges(
        "device_version",
        "The warren of each device",
        ["room", "device", "peer", "version"],
        versions,
    )?;
    let mut device_gauges = |name, help, value: fn(&MonitoredDevice) -> Option<u64>| {
        let samples = devices.iter().filter_map(|device| {
            Some(([device.room.as_str(), &device.name, &device.peer], value(device)?.min(u32::MAX.into())))
        });
        encoder.gauges(name, help, ["room", "device", "peer"], samples)
    };
    device_gauges("device_last_contact_seconds", "When a device was last online", |device| {
        Some(device.last_seen.into())
    })?;
    device_gauges("device_backlog_messages", "Messages that waited at a device then", |device| {
        device.backlog
    })?;
    device_gauges("device_awaits_commands", "Whether messages wait for a leaf", |device| {
        device.awaits_commands.map(u64::from)
    })?;
    encoder.gauge("leaves_waiting", "Boards that wait for approval", *waiting_leaves as u64)
}

/// Reports only the number of faults of each kind. A fault's subject, which says what is affected, would show
/// file paths to anybody who reaches the port.
impl Collector for MetricSource<Vec<ActiveFault>> {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> Result {
        let count = |kind| self.0.iter().filter(|fault| fault.kind == kind).count() as u64;
        let samples = Kind::ALL.map(|kind| ([kind.word()], count(kind)));
        Encoder(encoder).gauges("faults", "Standing faults that need the user", ["kind"], samples)
    }
}

impl Collector for MetricSource<Box<Snapshot>> {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> Result {
        let mut encoder = Encoder(encoder);
        let snapshot = &self.0;
        build_info(&mut encoder)?;
        gossip(&mut encoder, snapshot)?;
        messages(&mut encoder, snapshot)?;
        let lost = snapshot.lost.iter().map(|(room, count)| ([room.as_str()], *count));
        encoder.counters("lost_messages", "Messages that did not arrive", ["room"], lost)?;
        if features::MQTT.is_built {
            encoder.counters(
                "mqtt_lost_messages",
                "Messages that the MQTT server has lost",
                ["reason"],
                crate::app::frontend::mqtt::losses::totals(),
            )?;
        }
        if features::HAS_LARGE {
            let lost = warren_model::metrics::PayloadLoss::totals();
            encoder.counters("lost_large_values", "Large values that this node lacks", ["reason"], lost)?;
        }
        let heap = accounts::totals().map(|(name, bytes)| ([name], bytes as u64));
        encoder.gauges(
            "heap_bytes",
            "Memory that a subsystem has allocated, and not freed",
            ["subsystem"],
            heap,
        )?;
        memory_usage(&mut encoder)?;
        connections(&mut encoder, snapshot)?;
        nat(&mut encoder, snapshot)?;
        named_hosts(&mut encoder, &snapshot.named)?;
        if features::MAINLINE.is_built {
            mainline(&mut encoder, snapshot.mainline.as_deref())?;
        }
        discovery(&mut encoder, snapshot)?;
        let queued = snapshot.history_extents.iter().map(|(room, extent)| ([room.as_str()], extent.queued));
        encoder.gauges("queued_messages", "Messages that no other member has yet", ["room"], queued)?;
        relay(&mut encoder, snapshot)?;
        devices(&mut encoder, snapshot)
    }
}

fn memory_usage(encoder: &mut Encoder<'_>) -> Result {
    let usage = memory::measure();
    let pressure = usage.map_or(0, |usage| usage.pressure() as u64);
    let memory::Usage { budget, process, sockets, .. } = usage.unwrap_or_default();
    let parts = [(["process"], process as u64), (["sockets"], sockets as u64)];
    encoder.gauges("memory_bytes", "Memory that counts against the budget", ["kind"], parts)?;
    encoder.gauge("memory_budget_bytes", "Memory that the node aims to stay below", budget as u64)?;
    encoder.gauge("memory_pressure", "0: none; 1: senders wait more; 2: the node may keep less", pressure)
}

fn build_info(encoder: &mut Encoder<'_>) -> Result {
    let features: Vec<&str> =
        features::ALL.iter().filter(|feature| feature.is_built).map(|feature| feature.name).collect();
    encoder.gauges(
        "build_info",
        "Version and features of the program; always 1",
        ["version", "features"],
        [([env!("CARGO_PKG_VERSION"), &features.join(",")], 1)],
    )
}

fn gossip(encoder: &mut Encoder<'_>, snapshot: &Snapshot) -> Result {
    let by_room = |value: fn(&RoomSnapshot) -> u64| {
        snapshot.rooms.iter().map(move |room| ([room.room.as_str()], value(room)))
    };
    encoder.gauges("room_members", "Other members of the room", ["room"], by_room(|room| room.members))?;
    encoder.gauges(
        "mesh_peers",
        "Peers in the room's gossipsub mesh",
        ["room"],
        by_room(|room| room.mesh),
    )?;
    encoder.counters(
        "gossip_received_messages",
        "Copies of messages that peers sent, including duplicates",
        ["room"],
        by_room(|room| room.counts.received),
    )?;
    encoder.counters_in(
        Some(&Unit::Bytes),
        "gossip_received",
        "Data in those copies, without the overhead of gossipsub",
        ["room"],
        by_room(|room| room.counts.received_bytes),
    )?;
    let validations = snapshot.rooms.iter().flat_map(|RoomSnapshot { room, counts, .. }| {
        counts.validations.iter().map(move |(validation, count)| ([room.as_str(), *validation], *count))
    });
    encoder.counters(
        "gossip_messages",
        "Validation results of messages that gossipsub did not know; the other copies were duplicates",
        ["room", "fate"],
        validations,
    )?;
    encoder.counters(
        "gossip_published_messages",
        "Messages of this node that gossipsub accepted, including announcements",
        ["room"],
        by_room(|room| room.counts.published),
    )?;
    encoder.counters_in(
        Some(&Unit::Bytes),
        "gossip_published",
        "Data in those messages, each counted once for all peers",
        ["room"],
        by_room(|room| room.counts.published_bytes),
    )
}

fn messages(encoder: &mut Encoder<'_>, snapshot: &Snapshot) -> Result {
    encoder.counter(
        "sent_messages",
        "Chat messages of this node that gossipsub accepted",
        snapshot.stats.sent,
    )?;
    encoder.counter(
        "delivered_messages",
        "Chat messages of other members that were delivered",
        snapshot.stats.delivered,
    )?;
    encoder.counters(
        "dropped",
        "Messages dropped because a peer was too slow, and events because a reader of this node was",
        ["queue"],
        [(["gossip"], snapshot.stats.dropped.into()), (["events"], snapshot.missed_events)],
    )?;
    encoder.counters(
        "recalls",
        "Comparisons of history that this node asked for, and answered, and missed messages that were recovered",
        ["what"],
        snapshot.recalls.iter().copied(),
    )
}

fn connections(encoder: &mut Encoder<'_>, snapshot: &Snapshot) -> Result {
    encoder.gauges(
        "peers",
        "Connected peers by transport and path of the best connection, and by the direction of the first dial",
        ["transport", "path", "direction"],
        snapshot.peers.iter().copied(),
    )?;
    encoder.gauges(
        "connections",
        "Connections",
        ["transport", "path"],
        snapshot.connections.iter().copied(),
    )?;
    let rtt = &snapshot.rtt;
    let classes: Vec<(f64, u64)> = rtt.classes().collect();
    encoder
        .0
        .encode_descriptor(
            "ping_rtt",
            "Round-trip times of pings",
            Some(&Unit::Seconds),
            MetricType::Histogram,
        )?
        .encode_histogram::<NoLabelSet>(rtt.sum(), rtt.count(), &classes, None)?;
    encoder.counters("dials", "Dials by outcome", ["outcome"], snapshot.dials.iter().copied())?;
    encoder.counter(
        "inbound_failures",
        "Inbound connections that failed before they were established",
        snapshot.stats.inbound_failures,
    )
}

fn nat(encoder: &mut Encoder<'_>, snapshot: &Snapshot) -> Result {
    encoder.counters(
        "hole_punches",
        "Attempts to replace a relayed connection by a direct one",
        ["kind", "outcome"],
        snapshot.punches.iter().copied(),
    )?;
    encoder.gauge(
        "relay_reservations_held",
        "Reservations of this node at relays",
        snapshot.reservations_held,
    )?;
    encoder.gauge(
        "relay_reservations_given",
        "Reservations of peers at this relay",
        snapshot.stats.reservations.into(),
    )?;
    encoder.gauge("relay_circuits", "Circuits through this relay", snapshot.stats.circuits.into())?;
    encoder.gauges(
        "reachability",
        "Whether peers can dial this node: 1 for the current verdict",
        ["verdict"],
        snapshot.reachability.iter().copied(),
    )?;
    stun(encoder, snapshot)
}

/// Encodes the state of the bootstrap peers, relays and STUN servers that the user has configured. Each
/// metric has one series for each host, so their number is bounded by the configuration.
fn named_hosts(encoder: &mut Encoder<'_>, hosts: &[NamedHost]) -> Result {
    let mut gauges = |name: &str, help: &str, value: fn(&NamedHost) -> Option<u64>| {
        let samples =
            hosts.iter().filter_map(|host| Some(([host.kind.word(), host.addr.as_str()], value(host)?)));
        encoder.gauges(name, help, ["kind", "addr"], samples)
    };
    gauges(
        "named_up",
        "Whether a bootstrap peer, relay or STUN server works that the operator named",
        |host| (host.state != HostState::Unused).then_some((host.state == HostState::Up).into()),
    )?;
    gauges("named_state_seconds", "How long it has worked or not", |host| Some(host.lasted.as_secs()))?;
    gauges("named_next_try_seconds", "When it is tried again", |host| Some(host.next_try?.as_secs()))?;
    let errors = hosts.iter().filter_map(|host| {
        Some(([host.kind.word(), host.addr.as_str(), host.cause.as_ref()?.outcome.word()], 1))
    });
    encoder.gauges("named_error", "Why it does not work; always 1", ["kind", "addr", "error"], errors)
}

fn stun(encoder: &mut Encoder<'_>, snapshot: &Snapshot) -> Result {
    let nats = snapshot.nats.iter();
    encoder.gauges(
        "nat_info",
        "The NAT that STUN found, in the terms of RFC 4787; always 1",
        ["family", "mapping", "filtering", "ports"],
        nats.map(|nat| ([&nat.family, nat.mapping, nat.filtering, nat.ports], 1)),
    )?;
    let Some(stun) = snapshot.stun else { return Ok(()) };
    encoder.counter("stun_checks", "Rounds of STUN requests", stun.checks)?;
    encoder.counter("stun_dropped_responses", "STUN responses that were dropped as invalid", stun.dropped)?;
    encoder.counters(
        "stun_served_requests",
        "STUN requests of peers to this relay",
        ["outcome"],
        [
            (["answered"], stun.answered.into()),
            (["refused"], stun.refused.into()),
            (["rationed"], stun.rationed.into()),
            (["ignored"], stun.ignored.into()),
        ],
    )
}

fn mainline(encoder: &mut Encoder<'_>, status: Option<&MainlineStatus>) -> Result {
    let Some(status) = status else { return Ok(()) };
    encoder.gauge("mainline_up", "Whether the mainline DHT answers", (!status.is_silent).into())?;
    encoder.gauge(
        "mainline_nodes",
        "Its known nodes that answered their latest query",
        status.nodes.into(),
    )?;
    encoder.counter("mainline_queries", "Queries to it", status.queries)?;
    encoder.counter("mainline_answers", "Valid answers from it", status.answers)?;
    let help = "Size of those queries and answers";
    let unit = Some(&Unit::Bytes);
    write_counter(
        &mut encoder.0.encode_descriptor("mainline", help, unit, MetricType::Counter)?,
        status.bytes,
    )
}

fn discovery(encoder: &mut Encoder<'_>, snapshot: &Snapshot) -> Result {
    encoder.gauge("known_peers", "Peers in the address book", snapshot.stats.known.into())?;
    encoder.gauge("dht_routes", "Peers in the DHT's routing table", snapshot.stats.routes.into())?;
    encoder.counters(
        "dht_queries",
        "Lookups of rooms and announcements in the DHT that have ended",
        ["kind", "outcome"],
        snapshot.queries.iter().copied(),
    )
}

impl Collector for MetricSource<Usage> {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> Result {
        let mut encoder = Encoder(encoder);
        let usage = &self.0;
        if let Some(cpu) = usage.cpu_seconds {
            let help = "CPU time used, user and system";
            encoder
                .0
                .encode_descriptor("cpu", help, Some(&Unit::Seconds), MetricType::Counter)?
                .encode_counter::<NoLabelSet, f64, f64>(&cpu, None)?;
        }
        if let Some(start) = usage.start_seconds {
            let help = "When the process started, since 1970";
            encoder
                .0
                .encode_descriptor("start_time", help, Some(&Unit::Seconds), MetricType::Gauge)?
                .encode_gauge(&start)?;
        }
        let bytes = [("resident_memory", usage.resident_bytes), ("virtual_memory", usage.virtual_bytes)];
        for (name, value) in bytes {
            if let Some(value) = value {
                let help = "Memory of the process";
                encoder
                    .0
                    .encode_descriptor(name, help, Some(&Unit::Bytes), MetricType::Gauge)?
                    .encode_gauge(&value)?;
            }
        }
        let counts = [
            ("open_fds", "Open file descriptors", usage.open_fds),
            ("max_fds", "Limit of open file descriptors", usage.max_fds),
            ("threads", "Threads", usage.threads),
        ];
        for (name, help, value) in counts {
            if let Some(value) = value {
                encoder.gauge(name, help, value)?;
            }
        }
        Ok(())
    }
}
