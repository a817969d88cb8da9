//! A machine that is suspended, like a laptop. Its monotonic clock does not count that time.

use crate::{
    room::{DISK, MEMORY, ROOM, private_room, seconds},
    simulate,
};

#[test]
fn a_persistent_mqtt_session_gets_what_was_published_while_its_broker_slept() {
    simulate(|world| {
        let broker = [DISK, &["--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM]].concat();
        let [ada, bob] = private_room(world, [MEMORY, &broker]);
        let client = world.mqtt_connect(bob.machine, "collector", true).expect("the broker listens");
        let subscription = world.mqtt_subscribe(client, "log");
        world.wait_until("it has subscribed", |world| world.mqtt_is_acknowledged(client, subscription));
        world.run_for(seconds(5));
        world.suspend(bob.machine);
        ada.publish(world, "early");
        world.run_for(seconds(60));
        ada.publish(world, "late");
        world.wake(bob.machine);
        world.wait_until("the last message arrives", |world| {
            world.mqtt_messages(client).iter().any(|(_, message)| message.payload == "late")
        });
        let payloads: Vec<_> =
            world.mqtt_messages(client).iter().map(|(_, message)| &message.payload).collect();
        assert_eq!(payloads, ["early", "late"]);
    });
}
