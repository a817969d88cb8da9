"""The story that a seed stands for: the members of a room, their lines and their faults. Pure."""

import random
from typing import NamedTuple

SECONDS = 80
FAULTS = 10
# By this second, the reader of `holders_away` has usually given up waiting.
GAP_TOLD_SECOND = 45
NAMES = ["ada", "bob", "cat", "dan", "eve"]
STORES = {
    "disk": [],
    "small disk": ["--keep-disk", "1M", "--keep-bytes", "1M"],
    "memory": [],
    "small memory": ["--keep-bytes", "256K"],
}


class Role(NamedTuple):
    name: str
    store: str
    has_mqtt_late: bool

    @property
    def has_disk(self) -> bool:
        return self.store.endswith("disk")


class Step(NamedTuple):
    """A call of the method `action` of a `Member`."""

    second: float
    member: str
    action: str
    arguments: tuple[int, ...] = ()


class Story(NamedTuple):
    is_private: bool
    line_bytes: int
    roles: list[Role]
    steps: list[Step]


class Kind(NamedTuple):
    # The part of a member that the fault occupies. Faults of different parts may overlap.
    part: str
    undoing: str
    seconds: list[int]


# By the action that begins the fault. A node waits 20 s for missing lines, so the durations lie on both sides of that.
KINDS = {
    "kill": Kind("node", "start", [1, 6, 28]),
    "stop": Kind("node", "start", [1, 6, 28]),
    "pause": Kind("node", "resume", [7, 33]),
    "back_up": Kind("node", "restore", [8, 24]),
    "cut": Kind("cable", "mend", [6, 15, 26, 45]),
    "close_cursors": Kind("cursors", "open_cursors", [10, 40]),
}


class Fault(NamedTuple):
    action: str
    member: str
    begin: float
    end: float
    arguments: tuple[int, ...] = ()

    def collides(self, other: "Fault") -> bool:
        is_same_part = (self.member, KINDS[self.action].part) == (other.member, KINDS[other.action].part)
        return is_same_part and self.begin <= other.end + 1 and other.begin <= self.end + 1


def draw(seed: int) -> Story:
    dice = random.Random(seed)
    stores = ["disk", dice.choice(["memory", "small memory"]), *dice.choices(list(STORES), k=dice.randint(2, 3))]
    dice.shuffle(stores)
    roles = [Role(NAMES[at], store, (seed + at) % 2 == 0) for at, store in enumerate(stores)]
    line_bytes = dice.choice([20, 800, 3000])
    faults, steps, spared = holders_away(dice, roles, line_bytes) if dice.random() < 0.6 else ([], [], [])
    while len(faults) < FAULTS:
        fault = any_fault(dice, roles)
        if not any(map(fault.collides, faults)) and (fault.member not in spared or fault.begin > GAP_TOLD_SECOND):
            faults.append(fault)
    steps += [Step(fault.begin, fault.member, fault.action, fault.arguments) for fault in faults]
    steps += [Step(fault.end, fault.member, KINDS[fault.action].undoing) for fault in faults]
    for role in roles:
        steps += [Step(dice.uniform(0, SECONDS), role.name, "send") for _ in range(SECONDS // 2)]
        steps += [Step(dice.uniform(0, SECONDS), role.name, "publish", (dice.randint(1, 30),)) for _ in range(4)]
    return Story(dice.random() < 0.5, line_bytes, roles, sorted(steps))


def any_fault(dice: random.Random, roles: list[Role]) -> Fault:
    action = dice.choice([*KINDS, "kill", "cut"])
    seconds = dice.choice(KINDS[action].seconds)
    begin = dice.uniform(0, SECONDS - seconds)
    island = (dice.randint(1, 2),) if action == "cut" else ()
    return Fault(action, dice.choice(roles).name, begin, begin + seconds, island)


def holders_away(dice: random.Random, roles: list[Role], line_bytes: int) -> tuple[list[Fault], list[Step], list[str]]:
    """Causes late lines, which independent faults seldom do. Also returns the members that need peace for that.

    A reader misses lines, and their author forgets them. Then these two meet, while all other members are cut off.
    """
    author = dice.choice([role for role in roles if not role.has_disk])
    reader, *holders = dice.sample([role.name for role in roles if role != author], len(roles) - 1)
    faults = [Fault(dice.choice(["stop", "kill"]), reader, 4, 15)]
    faults += [Fault("cut", holder, 13, dice.uniform(GAP_TOLD_SECOND + 10, SECONDS - 5), (1,)) for holder in holders]
    if author.store == "small memory" and line_bytes >= 800:
        # The author's history overflows, so the hole is inside a run.
        lines = 200_000 // line_bytes
    else:
        lines = dice.randint(1, 20)
        faults.append(Fault(dice.choice(["stop", "stop", "kill"]), author.name, 12, 14))
    if dice.random() < 0.6:
        # The cursors have to remember their gaps.
        action = dice.choice(["stop", "kill", "back_up", "close_cursors"])
        faults.append(Fault(action, reader, GAP_TOLD_SECOND + 2, dice.uniform(GAP_TOLD_SECOND + 3, SECONDS)))
    return faults, [Step(7, author.name, "publish", (lines,))], [author.name, reader]
