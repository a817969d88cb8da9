"""Programs that were written against the last release keep working: each fact that it showed in the scenes holds."""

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
    holds,
    home_network,
    hubs,
    jobs,
    json_errors,
    json_lines,
    lasting_forwards,
    leaves,
    members,
    mqtt,
    mqtt_leaves,
    mqtt_sessions,
    mqtt_wire,
    named_callers,
    networks,
    paths,
    removals,
    requests,
    safeguards,
    servers,
    services,
    storage,
    systemd,
    tunnels,
)

RECORDS = Path(__file__).resolve().with_name("surface")

SCENES: list[Callable[[Warren, Facts], None]] = [
    networks.nat,
    networks.relayed,
    json_lines.slow_reader,
    command_line.flags,
    command_line.configuration,
    command_line.exit_codes,
    command_line.clients,
    json_lines.chat,
    json_lines.refusals,
    json_lines.loose_lines,
    servers.web,
    servers.metrics,
    json_lines.data_and_history,
    json_lines.private_rooms,
    json_lines.mail,
    json_lines.files,
    mqtt.broker,
    tunnels.ports_and_requests,
    contacts.pairing,
    contacts.mainline,
    delivery.following,
    delivery.gaps,
    delivery.large_values,
    delivery.folders,
    delivery.short_commands,
    mqtt_sessions.mqtt_clients,
    mqtt_sessions.mqtt_tls,
    delivery.unconfirmed,
    mqtt_wire.mqtt_wire,
    conversation.editing,
    conversation.outbox,
    conversation.search,
    members.roster,
    servers.web_hosts,
    storage.queue,
    storage.backups,
    storage.faults,
    leaves.fleet,
    members.limited_access,
    services.up_and_down,
    services.private_service,
    jobs.programs,
    jobs.boards,
    jobs.runner,
    free_devices.any_device,
    named_callers.named_caller,
    hubs.devices,
    hubs.renaming,
    hubs.replacement,
    hubs.leaf_refusals,
    mqtt_leaves.mqtt_site,
    filters.filters,
    filters.layout_of_positions,
    home_network.subnets,
    home_network.expiry,
    paths.ping,
    paths.progress,
    paths.family_relay,
    paths.throttling,
    systemd.restart_and_logs,
    storage.left_rooms,
    contacts.pairing_options,
    exit_codes.unreached_results,
    exit_codes.late_response,
    crowds.too_many_clients,
    holds.hold_and_drain,
    holds.job_options,
    holds.time_limits,
    requests.requests,
    requests.workers,
    lasting_forwards.saved_forwards,
    lasting_forwards.http_proxy,
    removals.removal_from_node,
    removals.own_session,
    removals.leaving,
    safeguards.recovery_codes,
    safeguards.public_rooms,
    safeguards.piped_chat,
    safeguards.photos,
    json_errors.failed_operations,
    json_errors.failed_disk,
    filters.hints,
    storage.backup_of_options,
]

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
    names = [scene.__name__ for scene in SCENES]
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
    release = max((file.stem for file in RECORDS.glob("[0-9]*.txt")), key=sandbox.order)
    facts, failures = observe(program, release)
    withdrawn = fact_files.read(RECORDS / "withdrawn.txt")
    promised = fact_files.read(RECORDS / f"{release}.txt") - withdrawn
    print(f"surface of {release}: {len(promised & facts)} of {len(promised)} facts hold")
    if broken := Facts(promised - facts):
        failures.append(f"programs written against {release} rely on this, which is no longer so:\n{broken}")
    if restored := Facts(withdrawn & facts):
        failures.append(f"this holds again; remove it from surface/withdrawn.txt:\n{restored}")
    return failures
