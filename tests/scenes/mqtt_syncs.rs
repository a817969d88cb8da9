//! Which MQTT messages wait for the disk.

use std::time::Duration;

use warren_sim::{MqttMessage, serde_json::json};

use crate::{
    mqtt_leaves::{BROKER, connect, message, payloads, subscribe},
    room::{DISK, ROOM, private_room, seconds},
    simulate,
};

#[test]
fn readings_with_qos_0_do_not_wait_for_a_sync_and_are_stored_soon() {
    simulate(|world| {
        let [ada] = private_room(world, [&[DISK, BROKER].concat()]);
        let [sensor, display] = ["sensor", "display"].map(|name| connect(world, ada.machine, name, false));
        subscribe(world, display, "air");
        world.run_for(seconds(5));
        world.disk_faults(ada.machine).sync_time = seconds(1);
        for count in 1..=20 {
            world.mqtt_publish(sensor, &MqttMessage { qos: 0, ..message("air", "21.5") });
            world.run_for(Duration::from_millis(20));
            assert_eq!(payloads(world, display, "air").len(), count);
        }
        let acknowledged = world.mqtt_publish(sensor, &message("door", "open"));
        world.run_for(Duration::from_millis(500));
        assert!(!world.mqtt_is_acknowledged(sensor, acknowledged));
        world.wait_until("a receipt", |world| world.mqtt_is_acknowledged(sensor, acknowledged));

        world.mqtt_publish(sensor, &MqttMessage { qos: 0, ..message("air", "22") });
        world.run_for(seconds(4));
        world.cut_power(ada.machine);
        world.disk_faults(ada.machine).sync_time = Duration::ZERO;
        ada.start(world);
        let stored = world.ok(ada.machine, json!({"cmd": "history", "room": ROOM, "subject": "air"}));
        assert_eq!(stored.list("messages").len(), 21);
    });
}
