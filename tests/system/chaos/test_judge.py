"""Small records with known verdicts. The check begins with them."""

import judge
from pylab.checks import expect
from record import Arrival, Gap, Line, Reading, Record, Run

# Ada writes the lines 0 to 3, restarts, and writes 4 and 5. Bob reads: "2" is a line, "2!" has the flag, "ada-2" is
# a gap of two lines, "|" is a restart of his node, and "..." is a minute. The second column has the circumstances.
CASES = [
    ("0 1 2 3 4 5", "", ""),
    ("0 1 | 1 2 3 4 5", "", "doubled 1"),
    ("0 2 3 4 5", "", "lost untold 1"),
    ("0 1 2 3 4", "", "lost untold 5"),
    ("0 ada-2 3 4 5", "", ""),
    ("0 ada-1 3 4 5", "", "lost untold 2"),
    ("0 eve-1 2 3 4 5", "", "lost untold 1"),
    ("0 2 ada-1 3 4 5", "", "lost untold 1"),
    ("0 1 ada-0 4 5", "crashed", ""),
    ("0 1 2 4 5", "crashed", "lost untold 3"),
    ("0 1 2 ada-0 4 5", "", "lost untold 3"),
    ("0 ada-0 2 3 4 5", "crashed", "lost untold 1"),
    ("0 1 2 4 ada-0", "crashed twice", "lost untold 5"),
    ("0 1 2 4 ada-0", "crashed twice erased", ""),
    ("0 1 2 4", "crashed twice erased", "lost untold 3, lost untold 5"),
    ("0 1 2 4 3! 5", "", ""),
    ("0 1 2 4 3 5", "", "disordered 3"),
    ("0 ada-1 2 1! 3 4 5", "", "disordered 1"),
    ("0 ada-1 2 1! 3 4 5", "late", ""),
    ("0 ada-1 2 1 3 4 5", "late", "disordered 1"),
    ("0 ada-1 2 3 4 5", "late", "withheld 1"),
    ("0 ada-1 2 3 4 5", "late evicted", ""),
    ("0 ada-1 2 3 4 5", "late evicted archive", "unfetched 1"),
    ("0 1 | 1 2 3 4 5", "mqtt", ""),
    ("0 1 1 | 2 3 4 5", "mqtt", "doubled 1"),
    ("0 1 ... | 1 2 3 4 5", "mqtt", "doubled 1"),
    ("0 1 ... | 1 2 3 4 5", "mqtt restored", ""),
    ("0 2 1 3 4 5", "mqtt", "disordered 1"),
    ("0 2 1 3 4 5", "mqtt late", ""),
    ("0 2 3 4 5", "mqtt", "lost untold 1"),
    ("0 2 3 4 5", "mqtt counted", ""),
    ("0 2", "mqtt ended", "lost untold 1"),
]


def check() -> None:
    for events, circumstances, wanted in CASES:
        found = judge.findings(record_of(events, circumstances.split()))
        verdict = ", ".join(f"{finding.kind} {finding.line.number}" for finding in found)
        expect(verdict == wanted, f"the judge finds '{verdict}' instead of '{wanted}' in '{events}' ({circumstances})")


def record_of(events: str, circumstances: list[str]) -> Record:
    lines = [Line("ada", number, run=number // 4, written=1) for number in range(6)]
    reading = Reading("bob", "mqtt" in circumstances, "late" in circumstances, is_alive="ended" not in circumstances)
    runs, time = [Run(mqtt_losses=int("counted" in circumstances))], 1
    if "restored" in circumstances:
        runs[0].rolled_back_to = time
    for word in events.split():
        time += 60 if word == "..." else 1
        if word == "|":
            runs[-1].ended = time
            runs.append(Run())
        elif "-" in word:
            reading.events.append(Gap(time, word[:3], int(word[4:])))
        elif word != "...":
            reading.events.append(Arrival(time, lines[int(word[0])], word.endswith("!"), len(runs) - 1))
    second = Run(is_uncounted="twice" in circumstances, is_restored="erased" in circumstances)
    return Record(
        lines={str(line): line for line in lines},
        acknowledged=set(lines),
        runs={"ada": [Run(is_uncounted="crashed" in circumstances), second], "bob": runs},
        readings=[reading],
        held={"ada": set(lines), "bob": set(lines[:1] + lines[2:] if "evicted" in circumstances else lines)},
        archives=["bob"] * ("archive" in circumstances),
    )
