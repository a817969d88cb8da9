"""MQTT at a hub and at its leaf: the state of their link, the time of a reading, and `--mqtt-site`."""

import io

from facts import Facts
from pylab.mqtt import broker
from sandbox import Warren, connect
from scenes.hubs import add_leaf, start_hub
from scenes.mqtt_sessions import Session
from scenes.mqtt_wire import read_properties, read_string

HUB_PORT = 1883
LEAF_PORT = 1884


def subscriber(port: int, name: str, topic: str, level: int = 4) -> Session:
    session = Session(name, level, over=connect(port))
    session.subscribe(topic)
    return session


def await_payload(session: Session, payload: str) -> str:
    """Skips messages until one has this payload. Returns its topic and the payload."""
    while (delivery := session.delivery())[1] != payload:
        pass
    return " ".join(delivery)


def mqtt_site(warren: Warren, facts: Facts) -> None:
    hub, invitation = start_hub(warren, *broker("plant", HUB_PORT))
    leaf = add_leaf(warren, hub, invitation, "gate", *broker("plant", LEAF_PORT), "--mqtt-site")
    link_at_hub = subscriber(HUB_PORT, "link", "$SYS/broker/connection/gate/state")
    link_at_leaf = subscriber(LEAF_PORT, "link", "$SYS/broker/connection/hub/state")
    facts.note("MQTT state of a link at the hub", await_payload(link_at_hub, "1"))
    facts.note("MQTT state of a link at the leaf", await_payload(link_at_leaf, "1"))

    collector = subscriber(HUB_PORT, "collector", "gate/#", level=5)
    plug = subscriber(LEAF_PORT, "plug", "cmnd/#")
    plug.publish("tele/plug/SENSOR", "21")
    body = io.BytesIO(collector.receive()[1])
    facts.note("MQTT topic from a leaf with --mqtt-site", read_string(body))
    taken_ms = hub.event("data", device="gate")["takenMs"]
    for text in read_properties(body):
        facts.note("MQTT 5 properties of a leaf's message", text.replace(str(taken_ms), "TIME"))

    controller = Session("controller", over=connect(HUB_PORT))
    for topic, payload in ("to/gate/cmnd/plug/POWER", "ON"), ("all/cmnd/plug/POWER", "OFF"):
        controller.publish(topic, payload)
        facts.note(f"MQTT delivery of {topic} with --mqtt-site", await_payload(plug, payload))

    leaf.stop()
    facts.note("MQTT state of a link at the hub", await_payload(link_at_hub, "0"))
