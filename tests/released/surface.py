"""Programs that were written against a release keep working: every fact that it showed in the scenes still holds."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import facts as fact_files
import sandbox
from facts import Facts
from sandbox import Warren
from scenes import (
    command_line,
    contacts,
    conversation,
    crowds,
    delivery,
    exit_codes,
    filters,
    free_devices,
    home_network,
    hubs,
    jobs,
    json_lines,
    leaves,
    members,
    mqtt,
    mqtt_leaves,
    mqtt_sessions,
    mqtt_wire,
    named_callers,
    networks,
    paths,
    servers,
    services,
    storage,
    systemd,
    tunnels,
)

RECORDS = Path(__file__).resolve().with_name("surface")

# Each scene with the first release that can play it.
SCENES: dict[Callable[[Warren, Facts], None], str] = {
    networks.nat: "0.1",
    networks.relayed: "0.1",
    json_lines.slow_reader: "0.1",
    command_line.flags: "0.1",
    command_line.configuration: "0.1",
    command_line.exit_codes: "0.1",
    command_line.clients: "0.1",
    json_lines.chat: "0.1",
    json_lines.refusals: "0.1",
    json_lines.loose_lines: "0.1",
    servers.web: "0.1",
    servers.metrics: "0.1",
    json_lines.data_and_history: "0.2",
    json_lines.private_rooms: "0.2",
    json_lines.mail: "0.2",
    json_lines.files: "0.2",
    mqtt.broker: "0.2",
    tunnels.ports_and_requests: "0.2",
    contacts.pairing: "0.3",
    contacts.mainline: "0.3",
    delivery.following: "0.3",
    delivery.gaps: "0.3",
    delivery.large_values: "0.3",
    delivery.folders: "0.3",
    delivery.short_commands: "0.3",
    mqtt_sessions.mqtt_clients: "0.3",
    mqtt_sessions.mqtt_tls: "0.3",
    delivery.unconfirmed: "0.4",
    mqtt_wire.mqtt_wire: "0.4",
    conversation.editing: "0.4",
    conversation.outbox: "0.4",
    conversation.search: "0.4",
    members.roster: "0.4",
    servers.web_hosts: "0.4",
    storage.queue: "0.4",
    storage.backups: "0.4",
    storage.faults: "0.4",
    leaves.fleet: "0.5",
    members.limited_access: "0.5",
    services.up_and_down: "0.5",
    services.private_service: "0.5",
    jobs.programs: "0.6",
    jobs.boards: "0.6",
    jobs.runner: "0.6",
    free_devices.any_device: "0.6",
    named_callers.named_caller: "0.6",
    hubs.devices: "0.6",
    hubs.renaming: "0.6",
    hubs.replacement: "0.6",
    hubs.leaf_refusals: "0.6",
    mqtt_leaves.mqtt_site: "0.6",
    filters.filters: "0.6",
    filters.layout_of_positions: "0.6",
    home_network.subnets: "0.6",
    home_network.expiry: "0.6",
    paths.ping: "0.6",
    paths.progress: "0.6",
    paths.family_relay: "0.6",
    paths.throttling: "0.6",
    systemd.restart_and_logs: "0.6",
    storage.left_rooms: "0.6",
    contacts.pairing_options: "0.6",
    exit_codes.unreached_results: "0.6",
    exit_codes.late_response: "0.6",
    crowds.too_many_clients: "0.6",
}

# Scenes mostly wait for their nodes.
AT_ONCE = 4

# A release plays so often, and must show the same each time: a fact that depends on luck would fail the check by luck.
RECORDINGS = 5


def play(warren: Warren, name: str) -> None:
    """Inside a sandbox: prints what one scene shows, as far as it gets."""
    facts = Facts()
    try:
        next(scene for scene in SCENES if scene.__name__ == name)(warren, facts)
    finally:
        print(facts, end="")


def observe(program: str, release: str) -> tuple[Facts, list[str]]:
    """The facts of all scenes, and the reports of those that did not get to their end."""
    names = [scene.__name__ for scene, since in SCENES.items() if sandbox.order(since) <= sandbox.order(release)]
    with ThreadPoolExecutor(AT_ONCE) as pool:
        results = list(pool.map(lambda name: sandbox.start("play", program, release, name), names))
    failures = [f"scene {done.args[-1]} failed:\n{done.stderr}" for done in results if done.returncode]
    return fact_files.parse("".join(done.stdout for done in results)), failures


def record(program: str, release: str) -> list[str]:
    seen = []
    for _ in range(RECORDINGS):
        facts, failures = observe(program, release)
        if failures:
            return failures
        seen.append(facts)
    if by_luck := Facts(set().union(*seen) - seen[0].intersection(*seen)):
        return [f"these facts hold in some runs only; let the scene wait for them, or leave them out:\n{by_luck}"]
    head = f"# What warren {release} offers to programs. Written by `tests/released/guard record`; never edit it.\n"
    (RECORDS / f"{release}.txt").write_text(head + str(seen[0]))
    return []


def check(program: str) -> list[str]:
    releases = sorted((file.stem for file in RECORDS.glob("[0-9]*.txt")), key=sandbox.order)
    facts, failures = observe(program, releases[-1])
    withdrawn = fact_files.read(RECORDS / "withdrawn.txt")
    for release in releases:
        promised = fact_files.read(RECORDS / f"{release}.txt") - withdrawn
        print(f"surface of {release}: {len(promised & facts)} of {len(promised)} facts hold")
        if broken := Facts(promised - facts):
            failures.append(f"programs written against {release} rely on this, which is no longer so:\n{broken}")
    if restored := Facts(withdrawn & facts):
        failures.append(f"this holds again; remove it from surface/withdrawn.txt:\n{restored}")
    return failures
