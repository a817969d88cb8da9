"""The checks. Each raises `Failed`, or returns what it measured."""

import base64
import getpass
import re
import time
from subprocess import PIPE

from members import PROMPTLY, ROOM, Member, Trial, join, talk
from pylab import aims
from pylab.checks import expect, until
from pylab.homes import LAN
from pylab.internet import packed
from pylab.machines import PORT
from pylab.mainline import Liars, decode
from pylab.servers import sshd

DAY = 24 * 3600
# How long a node polls quickly, in seconds.
EAGER = 600
# Twice the aim for a day of waiting. The luck of lookups does not explain that, but polls that never slow down do.
WAITING_CEILING_MB = 40
# What crates/net/src/discovery/limits.rs allows a node to send to a network that never answered: seven dials, each of
# five datagrams and four packets of TCP.
HEARSAY_PACKETS, HEARSAY_BYTES = 7 * 9, 7 * (5 * 1228 + 4 * 60)


def started(trial: Trial, *kinds: str) -> list[Member]:
    members = [trial.member(name, kind) for name, kind in zip(("ada", "bob"), kinds, strict=True)]
    for member in members:
        member.start()
    return members


def meet(trial: Trial, kinds: tuple[str, str], seconds: float) -> float:
    ada, bob = started(trial, *kinds)
    return join(ada, bob, ada.invite(), seconds)


def restart(trial: Trial) -> str:
    """Both restart with new addresses. Then bob does so again, after a day and a change of the room's key."""
    ada, bob = started(trial, "port-restricted", "port-restricted")
    join(ada, bob, ada.invite(), 60)
    for member in (ada, bob):
        member.stop()
        member.home.renumber()
        member.set_clock("+0")
    began = time.monotonic()
    for member in (ada, bob):
        member.start("--room", ROOM)
    first = talk(ada, bob, 60, began)
    bob.stop()
    ada.node.ok("revoke", room=ROOM)
    bob.home.renumber()
    for member in (ada, bob):
        member.set_clock("+25h")
    began = time.monotonic()
    bob.start("--room", ROOM)
    second = talk(ada, bob, 60, began)
    for member in (ada, bob):
        last = max(event["timeMs"] for event in member.node.find("message"))
        expect(last / 1000 > time.time() + DAY, "this warren does not believe libfaketime: is it a static one?")
    return f"met after {first:.1f} s; a day later and with a new key after {second:.1f} s"


def waiting(trial: Trial, minutes: float) -> str:
    """A node waits in a room whose four other members are away. Its traffic is measured, and then one comes back."""
    # With both IP families, it asks two DHTs.
    ada = trial.member("ada", "ipv6-firewall")
    others = [trial.member(name) for name in ("bob", "cat", "dan", "eve")]
    ada.start()
    invitation = ada.invite()
    for other in others:
        other.start()
        join(ada, other, invitation, 60)
    for member in (*others, ada):
        member.stop()
        member.home.renumber()
    line = ada.home.line
    ada.start("--room", ROOM)
    time.sleep(EAGER + 30)
    before, earlier = line.bytes, len(line.sent)
    time.sleep(60 * minutes)
    daily = (line.bytes - before) * DAY / (60 * minutes)
    for packet in line.sent[earlier:]:
        what = "not KRPC"
        if packet.payload.startswith(b"d1:a"):
            message = decode(packet.payload)[0]
            what = f"{message['q'].decode()} {message['a'].get('target', b'')[:3].hex()}"
        ada.node.note(f"sent at {packet.time:.1f} to {packet.to.hex()}: {packet.size} bytes, {what}".encode())
    began = time.monotonic()
    others[-1].start("--room", ROOM)
    took = talk(ada, others[-1], 60, began)
    result = f"found after {took:.1f} s; {daily / 1e6:.1f} MB a day"
    expect(aims.at_most("a day of waiting", daily / 1e6, " MB", 20, WAITING_CEILING_MB), result)
    return result


def base58(text: str) -> bytes:
    number = 0
    for letter in text:
        number = number * 58 + "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz".index(letter)
    return number.to_bytes((number.bit_length() + 7) // 8)


def secrecy(trial: Trial) -> str:
    """Nothing that goes to the DHT holds a name, an ID or an address in the clear."""
    members = ada, bob = started(trial, "ipv6-firewall", "full-cone")
    invitation = ada.invite()
    join(ada, bob, invitation, 60)
    # Members that have met put other records than a host and a guest.
    for member in members:
        member.stop()
    for member in members:
        member.start("--room", ROOM)
    talk(ada, bob, 60)
    secret = base64.urlsafe_b64decode(invitation.partition("#")[2][:72])
    binary = [secret[5:21], secret[21:37], *(base58(member.node.id)[-32:] for member in members)]
    addresses = [LAN, *ada.home.addresses, *bob.home.addresses]
    texts = [ROOM, ada.node.id, bob.node.id, *addresses, *(part.hex() for part in binary)]
    hidden = [*binary, *map(packed, addresses), *map(str.encode, texts)]
    sizes: list[int] = []
    for member in members:
        payloads = [packet.payload for packet in list(member.home.line.sent) if packet.to in trial.dht.addresses]
        for part in hidden:
            expect(not any(part in payload for payload in payloads), f"{member.name} told the DHT {part!r}")
        puts = [decode(payload)[0]["a"]["v"] for payload in payloads if b"1:q3:put" in payload]
        expect(puts, f"{member.name} has put nothing")
        sizes += map(len, puts)
    expect(len(set(sizes)) == 1, f"the size of a record tells something: {sorted(set(sizes))}")
    return f"{len(sizes)} puts, each of {sizes[0]} bytes"


def unasked(trial: Trial) -> str:
    """Without the option a node sends nothing to the DHT, even if it invites or is invited by one that uses it."""
    ada, bob = trial.member("ada"), trial.member("bob")
    bob.dht = []
    for member in (ada, bob):
        member.start()
    bob.node.ok("invite", room="other", role="member")
    bob.node.tell("join", room=ada.invite())
    time.sleep(10)
    bob.node.ok("status")
    counts = [
        # The built-in hosts have names, so the first packet would be for a name server.
        sum(p.to in trial.dht.addresses or p.port == 53 or p.payload[:3] == b"d1:" for p in list(m.home.line.sent))
        for m in (ada, bob)
    ]
    expect(counts[0] and not counts[1], result := f"{counts[0]} packets with the option, {counts[1]} without")
    return result


def lies(trial: Trial) -> str:
    """A fifth of libtorrent's nodes lie. After a restart with new addresses, the records that they keep are stale."""
    liars = Liars(trial.dht)
    members = ada, bob = trial.member("ada"), trial.member("bob")
    for member in members:
        member.home.line.detours = liars.detours
    times, most = [], (0, 0)
    for run in range(3):
        began = time.monotonic()
        for member in members:
            member.start(*(["--room", ROOM] if run else []))
        times.append(talk(ada, bob, 60, began) if run else join(ada, bob, ada.invite(), 60))
        time.sleep(10)
        for member in members:
            external = member.node.ok("status")["external"]
            expect(".".join(map(str, liars.third)) + "." not in str(external), f"{member.name} believes {external}")
            member.stop()
            member.home.renumber()
            sizes = [p.size for p in list(member.home.line.sent) if p.time > began and p.to[:3] == liars.third]
            most = max(most[0], len(sizes)), max(most[1], sum(sizes))
    result = f"{liars.told.total()} lies; the third host got at most {most[0]} packets and {most[1]} bytes of a node"
    expect(len(liars.told) == len(Liars.LIES), f"the liars were hardly asked: {dict(liars.told)}")
    expect(most[0] <= HEARSAY_PACKETS and most[1] <= HEARSAY_BYTES, result)
    return f"met after at most {max(times):.1f} s; {result}"


def moved_relay(trial: Trial) -> str:
    """Two homes that need a relay use the address that it printed before its home got another."""
    pi, ada, bob = trial.member("pi", "forwarded"), trial.member("ada", "random"), trial.member("bob", "random")
    pi.start("--port", str(PORT), mode="relay")
    pattern = re.compile(rf"--bootstrap (\S*{re.escape(pi.home.public)}/\S+)")
    address = until("the relay prints its address", lambda: pattern.search(str(pi.node.ok("status")["advice"])), 60, 1)[
        1
    ]
    pi.home.renumber()
    began = time.monotonic()
    for member in (ada, bob):
        member.start("--room", ROOM, "--bootstrap", address)
    return f"met after {talk(ada, bob, 120, began):.1f} s"


def moved_host(trial: Trial, is_private: bool) -> str:
    """An invitation is pasted after the home of the running node that made it got another address."""
    ada, bob = trial.member("ada"), trial.member("bob")
    ada.start(*([] if is_private else ["--room", ROOM]))
    bob.start()
    invitation = ada.invite() if is_private else ada.node.ok("invite", room=ROOM)["invitation"]
    until("ada puts a record", lambda: any(b"1:q3:put" in p.payload for p in list(ada.home.line.sent)))
    time.sleep(5)
    ada.home.renumber()
    return f"met after {join(ada, bob, invitation, 120):.1f} s"


def hopeless(trial: Trial, kind: str, is_dht_dead: bool, cause: str) -> str:
    """Both ends name the cause, and a relay as the cure."""
    members = ada, bob = trial.member("ada", kind), trial.member("bob", kind)
    for member in members:
        member.home.line.unreachable |= trial.dht.addresses if is_dht_dead else set()
        member.start()
    bob.node.tell("join", room=ada.invite())
    began = time.monotonic()

    def advice() -> list[str] | None:
        said = [str(member.node.ok("status")["advice"]) for member in members]
        return said if all("relay" in text and cause in text for text in said) else None

    said = until(f"both ends speak of '{cause}' and 'relay'", advice, 90, 2)
    return f"after {time.monotonic() - began:.0f} s: {said[1]}"


def log_in(user: Member, host: str, options: list[str], began: float, seconds: float) -> float:
    words = ["ssh", *user.dht, f"{getpass.getuser()}@{host}", *options, "echo $((6 * 7))"]
    output = user.run(user.warren, *words, seconds=began + seconds - time.monotonic())
    expect(output == "42\n", f"ssh printed {output!r}")
    return time.monotonic() - began


def member_relay(trial: Trial) -> str:
    """ssh between two homes with random ports, through a third member with an open port and without the DHT."""
    pi, ada, bob = trial.member("pi", "forwarded"), trial.member("ada", "random"), trial.member("bob", "random")
    for member in (pi, ada, bob):
        member.dht = []
    pi.start("--udp-port", str(PORT), "--external", f"/ip4/{pi.home.public}/udp/{PORT}/quic-v1")
    invitation = pi.invite()
    options = sshd(bob)
    began = time.monotonic()
    ada.start("--room", invitation)
    bob.start("--room", invitation, "--allow-forward", f"22 from {ada.node.id}")
    talk(ada, bob, PROMPTLY)
    took = log_in(ada, bob.node.id, options, began, 60)
    expect(pi.node.ok("stats")["circuits"], "ssh did not go through the member")
    return f"ssh after {took:.1f} s"


def pair(pi: Member, laptop: Member, right: str) -> float:
    """The Pi grants a right, and stays on as the node. Returns when the code was typed."""
    with pi.log("code").open("wb") as output:
        pi.spawn("pair", pi.warren, "pair", "--allow", right, "--name", "laptop", *pi.dht, stdin=PIPE, stdout=output)
    code = until("the Pi prints a code", lambda: re.search(r"\b\w{4}(-\w{4}){3}\b", pi.log("code").read_text()))[0]
    began = time.monotonic()
    laptop.run(laptop.warren, "pair", code, "--name", "pi", *laptop.dht)
    return began


def sent_file(trial: Trial) -> str:
    """From nothing to a file in the other home, by three commands at one end and one at the other."""
    pi, laptop = trial.member("pi"), trial.member("laptop")
    (laptop.folder / "map.txt").write_text(text := "Turn left at the oak")
    laptop.start()
    began = pair(pi, laptop, "files")
    laptop.run(laptop.warren, "send-file", "pi", "map.txt")
    received = pi.state / "files/map.txt"
    until("the file arrives", lambda: received.exists() and received.read_text() == text)
    return f"arrived after {time.monotonic() - began:.1f} s"


def pairing(trial: Trial) -> str:
    """`warren pair` at both ends and `warren ssh`; the last again after a restart with new addresses."""
    pi, laptop = trial.member("pi"), trial.member("laptop")
    options = sshd(pi)
    began = pair(pi, laptop, "22")
    first = log_in(laptop, "pi", options, began, 30)
    for member in (pi, laptop):
        member.stop()
        member.home.renumber()
    sshd(pi)
    began = time.monotonic()
    pi.start()
    return f"ssh after {first:.1f} s; with new addresses after {log_in(laptop, 'pi', options, began, 60):.1f} s"
