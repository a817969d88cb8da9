"""A service for a device that is given by its name in a private room, as the Python client offers it."""

from facts import Facts
from pylab.nodes import Json
from sandbox import Warren, pair
from scenes.members import admit
from scenes.tunnels import upgrade


def named_caller(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren)
    admit(ada, bob, "bob/pc")
    namings = facts.answer(ada, "allow", "of a device's name", peer="bob/pc")["peers"][0]["namings"]
    fields: Json = {"service": "upper", "from": [bob.id], "namings": namings}
    upgrade(facts, "ada", "serve", **fields).close()
