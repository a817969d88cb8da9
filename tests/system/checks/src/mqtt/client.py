"""paho-mqtt with MQTT 5 at QoS 1. `pub TOPIC WILL_TOPIC` publishes each line of its input, `sub FILTER...` prints messages."""

import sys

import paho.mqtt.client as mqtt

role, *topics = sys.argv[1:]
client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, protocol=mqtt.MQTTv5)
if role == "pub":
    client.will_set(topics[1], "gone", qos=1)
    client.connect("127.0.0.1")
    client.loop_start()
    for line in sys.stdin:
        client.publish(topics[0], line.strip(), qos=1).wait_for_publish()
else:
    client.on_connect = lambda *_: client.subscribe([(topic, 1) for topic in topics])
    client.on_message = lambda _, __, m: print(m.topic, int(m.retain), m.payload.decode(), flush=True)
    client.connect("127.0.0.1")
    client.loop_forever()
