"""The routes of the web page and of Prometheus, and the names and labels of metrics."""

import http.client
import json
import re

from facts import Facts
from pylab.checks import until
from pylab.nodes import Json
from sandbox import Node, Warren, at, connect, pair

WEB, METRICS = 8080, 9464
UPGRADE = {
    "Connection": "Upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": "A" * 22 + "==",
}

# Labels whose values are those of one node or one build.
OWN_LABELS = {"addr", "features", "room", "version"}


def request(
    port: int, path: str, headers: dict[str, str] | None = None, method: str = "GET", host: str = "127.0.0.1"
) -> tuple[str, str]:
    """The status, with the media type if it is 200, and the body."""
    connection = http.client.HTTPConnection(host, port)
    connection.sock = connect(port, host)
    connection.request(method, path, headers=headers or {})
    response = connection.getresponse()
    media_type = response.getheader("Content-Type", "").partition(";")[0]
    status = f"200 {media_type}" if response.status == 200 else str(response.status)
    body = response.read().decode()
    connection.close()
    return status, body


def token_of(node: Node) -> str:
    return until("a URL in the log", lambda: re.search(r"#token=(\w+)", node.log.read_text()))[1]


def note_metrics(facts: Facts, text: str, open_to_chance: str = "") -> None:
    for name, kind in re.findall(r"^# TYPE (\w+) (\w+)", text, re.MULTILINE):
        facts.note(f"metric {name}", kind)
    for name, labels in re.findall(r"^(\w+)(?:\{(.*)\})? ", text, re.MULTILINE):
        pairs = re.findall(r'(\w+)="([^"]*)"', labels)
        words = [key if key in OWN_LABELS or key in open_to_chance.split() else f"{key}={v}" for key, v in pairs]
        facts.note(f"series {name}", f"{{{' '.join(sorted(words))}}}")


def web(warren: Warren, facts: Facts) -> None:
    ada = Node(warren, "ada", "--web", f"0.0.0.0:{WEB}")
    token, origin = token_of(ada), {"Origin": f"http://127.0.0.1:{WEB}"}
    for path in "/", "/app.js", "/style.css", "/icon.svg", "/missing":
        facts.note(f"web GET {path}", request(WEB, path)[0])
    facts.note("web HEAD /", request(WEB, "/", method="HEAD")[0])
    facts.note("web POST /", request(WEB, "/", method="POST")[0])
    facts.note("web GET / by a foreign name", request(WEB, "/", {"Host": "example.org"})[0])
    bearer, page = {"Authorization": f"Bearer {token}"}, {"Sec-WebSocket-Protocol": f"warren, token.{token}"}
    for case, headers in {
        "with Authorization": UPGRADE | origin | bearer,
        "with the token as a protocol": UPGRADE | origin | page,
        "without the token": UPGRADE | origin,
        "from a foreign page": UPGRADE | page | {"Origin": "http://example.org"},
        "without an upgrade": origin | bearer,
    }.items():
        facts.note(f"web GET /ws {case}", request(WEB, "/ws", headers)[0])
    facts.note("web GET /ws without an origin", request(WEB, "/ws", UPGRADE | bearer)[0])
    facts.note("web GET /hosts", request(WEB, "/hosts", bearer)[0])
    facts.note("web GET /hosts without the token", request(WEB, "/hosts")[0])
    facts.fields("command stats() at /ws", over_websocket(UPGRADE | origin | bearer, b'{"cmd":"stats"}'))
    Node(warren, "bob", "--web", f"127.0.0.1:{WEB + 1}")
    without_token = UPGRADE | {"Origin": f"http://127.0.0.1:{WEB + 1}"}
    facts.note("web GET /ws on loopback without the token", request(WEB + 1, "/ws", without_token)[0])


def web_hosts(warren: Warren, facts: Facts) -> None:
    site = "https://chat.example.org"
    ada = Node(warren, "ada", "--web", f"127.0.0.1:{WEB}", "--web-host", site, "--web-host", "pi.local")
    bearer = {"Authorization": f"Bearer {token_of(ada)}"}
    hosts = {"of a proxy": "chat.example.org", "in the LAN": f"pi.local:{WEB}", "of others": "a.example"}
    for case, host in hosts.items():
        facts.note(f"web GET / with --web-host, by a name {case}", request(WEB, "/", {"Host": host})[0])
    status, body = request(WEB, "/sites", bearer)
    facts.note("web GET /sites", status, *body.split())
    facts.note("web GET /sites without the token", request(WEB, "/sites")[0])
    proxied = UPGRADE | bearer | {"Host": "chat.example.org", "Origin": site}
    facts.note("web GET /ws through a proxy", request(WEB, "/ws", proxied)[0])
    facts.fields("command pair() through a proxy", over_websocket(proxied, b'{"cmd":"pair"}'))


def over_websocket(headers: dict[str, str], command: bytes) -> dict[str, object]:
    """The answer to a command of less than 126 bytes."""
    client = connect(WEB)
    lines = "".join(f"{name}: {value}\r\n" for name, value in {"Host": f"127.0.0.1:{WEB}", **headers}.items())
    client.sendall(f"GET /ws HTTP/1.1\r\n{lines}\r\n".encode())
    received = client.makefile("rb")
    next(line for line in received if line == b"\r\n")
    client.sendall(bytes([0x81, 0x80 | len(command), 0, 0, 0, 0]) + command)
    while True:
        _, length = received.read(2)
        event: dict[str, object] = json.loads(
            received.read(int.from_bytes(received.read(2)) if length == 126 else length)
        )
        if "cmd" in event:
            return event


def failed(status: Json) -> Json | None:
    return status if "error" in status["named"][0] else None


def metrics(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren, ada=["--metrics", f"127.0.0.1:{METRICS}", "--bootstrap", at(9)])
    status = until("a failed dial", lambda: failed(ada.ok("status")))
    facts.fields("command status() with a peer that is down", {"named": status["named"]}, "state")
    for sender, receiver in (ada, bob), (bob, ada):
        sender.ok("send", text="hello")
        receiver.event("message")
    for path in "/metrics", "/healthz", "/missing":
        facts.note(f"metrics GET {path}", request(METRICS, path)[0])
    facts.note("metrics POST /metrics", request(METRICS, "/metrics", method="POST")[0])
    facts.note("metrics GET /metrics by a foreign name", request(METRICS, "/metrics", {"Host": "example.org"})[0])
    media_type, text = request(METRICS, "/metrics", {"Accept": "application/openmetrics-text"})
    facts.note("metrics GET /metrics as OpenMetrics", media_type)
    note_metrics(facts, text)
    note_metrics(facts, request(METRICS, "/metrics")[1])
