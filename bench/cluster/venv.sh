# shellcheck shell=bash
# Python's packages for the scripts here. Sourced, never run.

# make_venv REQUIREMENTS: installs them in the cache, once for each content of that file, and sets `venv`.
make_venv() {
    venv=${WARREN_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/warren}/cluster-$(sha256sum <"$1" | cut -c1-12)
    [ ! -e "$venv/complete" ] || return 0
    python3 -m venv "$venv"
    "$venv/bin/python" -m pip install --quiet --disable-pip-version-check --requirement "$1"
    touch "$venv/complete"
}
