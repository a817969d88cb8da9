"""What all scripts have in common: arguments, skips, a folder for the results, scenes and the exit code."""

import argparse
import contextlib
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import NoReturn

from pylab import checks
from pylab.machines import Lab

ROOT = Path(__file__).resolve().parents[3]
CACHE = Path(
    os.environ.get("WARREN_CACHE") or Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "warren")
)


class Skipped(Exception):
    """This machine cannot run the script."""


def run(main: Callable[[], bool | None], patience: float = checks.patience) -> NoReturn:
    """Exits with 1 if `main` fails or returns False. `patience` is in seconds, for each wait that names none."""
    checks.patience = patience
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        code = 0 if main() in (None, True) else 1
    except Skipped as reason:
        print(f"skipped: {reason}")
        code = 0
    except (checks.Failed, FileNotFoundError, subprocess.CalledProcessError) as failure:
        print(f"FAILED {failure}")
        code = 1
    except KeyboardInterrupt:
        code = 130
    sys.stdout.flush()
    # Without waiting for threads, whose programs have ended.
    os._exit(code)


def parser(description: str | None) -> argparse.ArgumentParser:
    """With the options --warren and --out."""
    made = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    made.add_argument("--warren", type=program, default=ROOT / "target/debug/warren", help="the program to check")
    made.add_argument("--out", type=Path, help="a folder in which the logs and other results stay")
    return made


def program(path: str) -> str:
    if not (os.path.isfile(path) and os.access(path, os.X_OK)):
        raise argparse.ArgumentTypeError(f"'{path}' is no program: build it first")
    return os.path.abspath(path)


def need_namespaces(*programs: str) -> None:
    """Skips the script unless it can make network namespaces, and these programs are installed."""
    if subprocess.run(["unshare", "--net", "true"], capture_output=True, check=False).returncode != 0:
        raise Skipped(f"{sys.argv[0]} needs root, for network namespaces")
    if missing := [name for name in programs if not shutil.which(name)]:
        raise Skipped(f"{sys.argv[0]} needs {', '.join(missing)}")


@contextlib.contextmanager
def results_folder(parent: Path | None = None) -> Iterator[Path]:
    """A new folder, which stays if it has a parent."""
    if parent:
        parent.mkdir(parents=True, exist_ok=True)
        folder = tempfile.mkdtemp(prefix="", dir=parent.resolve())
        print(f"The logs are in {folder}.", flush=True)
        yield Path(folder)
    else:
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
            yield Path(folder)


@contextlib.contextmanager
def lab(arguments: argparse.Namespace) -> Iterator[Lab]:
    """A new lab, by the options of `parser`."""
    with results_folder(arguments.out) as folder, Lab(folder, arguments.warren) as made:
        yield made


def report(is_good: bool, text: str) -> bool:
    print(f"{'ok' if is_good else 'FAILED':<7}{text}", flush=True)
    return is_good


def play(scenes: Mapping[str, Callable[[Lab], str]], arguments: argparse.Namespace) -> bool:
    """Plays each scene in a lab of its own: all, or those whose names begin with one of `arguments.scenes`."""
    for word in arguments.scenes:
        is_known = any(name.startswith(word) for name in scenes)
        checks.expect(is_known, f"no scene begins with '{word}'; there are: {' '.join(scenes)}")
    need_namespaces()
    verdicts = []
    with results_folder(arguments.out) as folder:
        for name in [name for name in scenes if name.startswith(tuple(arguments.scenes) or "")]:
            try:
                with Lab(folder / name, arguments.warren) as own:
                    verdicts.append(report(True, f"{name:<20}{scenes[name](own)}"))
            except checks.Failed as failure:
                verdicts.append(report(False, f"{name:<20}{failure}"))
    return all(verdicts)
