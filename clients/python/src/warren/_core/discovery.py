"""Finds the control socket of the local node, in the same order as the `warren` program."""

import os
from pathlib import Path


def socket_paths(control: str | os.PathLike[str] | None) -> list[str]:
    """Return the paths to try. A path that the user has chosen is the only one."""
    chosen = control or os.environ.get("WARREN_CONTROL")
    if chosen:
        return [os.path.abspath(chosen)]
    return [str(directory / "control") for directory in _default_directories() if directory.is_absolute()]


def _default_directories() -> list[Path]:
    # systemd sets RUNTIME_DIRECTORY for a service. cron and sudo do not pass XDG_RUNTIME_DIR on.
    service_directory = os.environ.get("RUNTIME_DIRECTORY", "").split(":")[0]
    runtime_home = os.environ.get("XDG_RUNTIME_DIR", f"/run/user/{os.getuid()}")
    state_home = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")
    return [
        Path(service_directory),
        Path(runtime_home, "warren"),
        Path(state_home, "warren"),
        Path("/run/warren"),
        Path("/var/run/warren"),
    ]
