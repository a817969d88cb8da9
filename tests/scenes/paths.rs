//! Paths that turn bad or die. tests/system/paths and bench/recovery play such scenes with real NATs.

use std::time::Duration;

use warren_base::testing::effort;
use warren_sim::{Link, MachineId, World, serde_json::json};

use crate::{room::seconds, simulate};

const ECHO_PORT: u16 = 7;
const FORWARDED_PORT: u16 = 7000;

/// A port of the near machine, which echoes from the far one.
struct Tunnel {
    relay: MachineId,
    near: MachineId,
    far: MachineId,
}

impl Tunnel {
    /// Starts the nodes, and waits until the tunnel has only its direct QUIC connection.
    fn start(world: &mut World) -> Self {
        let [relay, near, far] = ["relay", "near", "far"].map(|name| world.add_remote_machine(name));
        let bootstrap = start_relay(world, relay);
        let near_id = world.command(near, &["id", "--short", "--state-dir", "state"]).stdout.concat();
        let permission = format!("{ECHO_PORT} from {near_id}");
        // With public addresses, the far node would learn this one by itself, and dial it after a lost connection.
        let circuit = format!("{bootstrap}/p2p-circuit/p2p/{near_id}");
        world.start(
            far,
            &["--bootstrap", &bootstrap, "--bootstrap", &circuit, "--allow-forward", &permission],
        );
        world.run_for(seconds(1));
        let forward = format!("{FORWARDED_PORT} {}:{ECHO_PORT}", world.peer_id(far));
        world.start(near, &["--bootstrap", &bootstrap, "--forward", &forward]);
        let tunnel = Tunnel { relay, near, far };
        world.ok(near, json!({"cmd": "connect", "addr": world.quic_address(far)}));
        tunnel.echo(world, 10, seconds(15));
        world.run_for(seconds(12));
        let peers = world.ok(near, json!({"cmd": "peers"}));
        let peer = peers.list("peers").iter().find(|peer| peer["peerId"] == world.peer_id(far));
        let path = peer.expect("the far node is connected")["addrs"].to_string();
        assert!(path.contains("quic") && !path.contains("tcp") && !path.contains("circuit"), "{path}");
        tunnel
    }

    /// Sends bytes through the tunnel, and fails unless they are back within the limit.
    #[track_caller]
    fn echo(&self, world: &mut World, size: usize, limit: Duration) {
        let began = world.now();
        let server = world.listen(self.far, ECHO_PORT);
        let client = world.connect_to_port(self.near, FORWARDED_PORT).expect("the node listens");
        world.write(client, &vec![0; size]);
        let mut served = None;
        let mut returned = 0;
        while returned < size {
            assert!(world.now() < began + limit, "{returned} of {size} bytes are back after {limit:?}");
            world.run_for(Duration::from_millis(20));
            served = served.or_else(|| world.accept(&server));
            if let Some(stream) = served {
                let bytes = world.read(stream);
                world.write(stream, &bytes);
            }
            returned += world.read(client).len();
        }
    }

    /// Keeps the tunnel busy for some seconds with small packets.
    fn chat(&self, world: &mut World) {
        for _ in 0..10 {
            self.echo(world, 10, seconds(1));
            world.run_for(seconds(1) / 2);
        }
    }

    /// Whether either end has lost its direct connection since `time`.
    fn has_lost_path(&self, world: &World, time: Duration) -> bool {
        let mut events = [self.near, self.far].into_iter().flat_map(|machine| world.node_events(machine));
        events.any(|event| event.time >= time && (event.is("peer_path") || event.is("peer_disconnected")))
    }
}

/// Starts `warren relay`, and returns its QUIC address.
pub(crate) fn start_relay(world: &mut World, relay: MachineId) -> String {
    // It is the first machine. A relay has to be told that peers can dial such a private address.
    let mut args = vec!["relay", "--json", "--no-stdin", "--no-mdns", "--no-portmap", "--port", "4001"];
    args.extend(["--external", "/ip4/10.0.0.1/udp/4001/quic-v1", "--external", "/ip4/10.0.0.1/tcp/4001"]);
    let relay = world.spawn_command(relay, &args);
    let address = |world: &World| {
        let mut words = world.output(relay).stdout.iter().flat_map(|line| line.split('"'));
        words.find(|word| word.contains("/quic-v1/p2p/") && !word.contains("/127.")).map(str::to_owned)
    };
    world.wait_until("the relay listens", |world| address(world).is_some());
    address(world).expect("the relay listens")
}

/// Spoils all links into the near machine. Its tunnel has to get over that, and to stay fast.
fn recovers_from(world: &mut World, fault: fn(&mut Link)) {
    let tunnel = Tunnel::start(world);
    world.note("the way in turns bad");
    for source in [tunnel.relay, tunnel.far] {
        fault(world.link(source, tunnel.near));
    }
    tunnel.echo(world, 500_000, seconds(30));
    world.run_for(seconds(15));
    tunnel.echo(world, 500_000, seconds(3));
}

#[test]
fn a_tunnel_leaves_quic_when_udp_is_throttled_on_the_way_in() {
    simulate(|world| recovers_from(world, |link| link.udp_bytes_per_second = Some(8192)));
}

#[test]
fn a_tunnel_leaves_quic_when_large_datagrams_vanish_on_the_way_in() {
    // It depends on the seed whether small packets are acknowledged while the connection is on trial.
    for seed in warren_sim::seeds(0..effort(1, 6)) {
        warren_sim::simulate(env!("CARGO_BIN_EXE_warren"), seed, |world| {
            recovers_from(world, |link| link.largest_datagram = 1172)
        });
    }
}

#[test]
fn a_tunnel_continues_through_the_relay_soon_after_its_direct_path_has_died() {
    simulate(|world| {
        let tunnel = Tunnel::start(world);
        world.cut(tunnel.near, tunnel.far);
        tunnel.echo(world, 10, seconds(3));
    });
}

#[test]
fn a_node_that_only_receives_notices_that_a_flow_has_stopped() {
    simulate(|world| {
        let tunnel = Tunnel::start(world);
        tunnel.chat(world);
        let began = world.now();
        world.cut(tunnel.near, tunnel.far);
        world.run_for(seconds(6));
        assert!(tunnel.has_lost_path(world, began), "nobody has noticed");
        tunnel.echo(world, 10, seconds(1));
    });
}

#[test]
fn a_busy_direct_path_survives_a_short_outage() {
    simulate(|world| {
        let tunnel = Tunnel::start(world);
        let began = world.now();
        for outage in [2, 4, 6] {
            tunnel.chat(world);
            world.set_isolated(tunnel.near, true);
            let client = world.connect_to_port(tunnel.near, FORWARDED_PORT).expect("the node listens");
            world.write(client, b"x");
            world.run_for(seconds(outage));
            world.set_isolated(tunnel.near, false);
            world.run_for(seconds(20));
        }
        assert!(!tunnel.has_lost_path(world, began));
    });
}

#[test]
fn a_direct_path_to_a_busy_peer_survives_its_late_checks() {
    simulate(|world| {
        let tunnel = Tunnel::start(world);
        let began = world.now();
        // Each round trip of a check then waits for another of the peer's pauses.
        world.change_link(tunnel.near, tunnel.far, |link| link.delay = Duration::from_millis(40));
        for _ in 0..20 {
            world.pause(tunnel.near);
            // This checks the connections to bootstrap peers.
            world.ok(tunnel.far, json!({"cmd": "status"}));
            world.run_for(Duration::from_millis(1500));
            world.resume(tunnel.near);
            world.run_for(Duration::from_millis(30));
        }
        tunnel.echo(world, 10, seconds(1));
        assert!(!tunnel.has_lost_path(world, began));
    });
}

#[test]
fn a_direct_path_that_becomes_slow_is_not_taken_for_a_dead_one() {
    simulate(|world| {
        let tunnel = Tunnel::start(world);
        let began = world.now();
        for other in [tunnel.relay, tunnel.far] {
            world.change_link(tunnel.near, other, |link| link.delay = Duration::from_millis(800));
        }
        for _ in 0..5 {
            tunnel.echo(world, 1000, seconds(10));
            world.run_for(seconds(10));
        }
        assert!(!tunnel.has_lost_path(world, began));
    });
}
