//! Many clients at one control socket: their limit, their filters, and what they do to each other.

use std::{collections::BTreeMap, os::unix::net::UnixStream, process::Stdio, sync::Arc};

use warren::internal::limits;
use warren_base::testing::effort;
use warren_lab::memory_limit::MemoryLimit;

use crate::{
    control::{Client, steered},
    home::ctl,
    net::{Dir, Json, LOOPBACK, Node, Program, finish, quiet, until, warren},
};

/// Limits of the data segment that give a node the memory budget of a 64 MB router, and of Debian's service.
const ROUTER_KB: u64 = 24 * 1024;
const SERVICE_KB: u64 = 128 * 1024;

/// Starts a node in the room `den` under a memory limit. Returns it with the path of its control socket.
fn limited_node(dir: &Dir, kilobytes: u64) -> (Program, String) {
    let path = dir.path("control");
    let mut command = warren(dir);
    command.args(quiet(&["run", "--no-discovery", "--listen", LOOPBACK]));
    command.args(["--no-stdin", "--no-stdout", "--room", "den", "--control", &path]);
    let mut command = MemoryLimit::Data(kilobytes).hold(&command);
    command.stdin(Stdio::null());
    let node = Program::spawn("node", command, dir);
    until("the node answers", || (ctl(&path, &["status"]).code == Some(0)).then_some(()));
    (node, path)
}

/// Connects a client that follows `den` with further `fields`. Returns it with the answer to `follow`.
fn follow(path: &str, fields: &str) -> (Client, Json) {
    let mut client = Client::new(path);
    client.write(format!(
        "{{\"cmd\":\"listen\"}}\n{{\"cmd\":\"follow\",\"room\":\"den\",{fields},\"id\":1}}\n"
    ));
    let answer = client.answer("1");
    assert_eq!(answer.text("event"), "ok", "{}", answer.text("message"));
    (client, answer)
}

fn send_command(subject: &str, text: &str) -> String {
    format!("{{\"cmd\":\"send\",\"room\":\"den\",\"subject\":\"{subject}\",\"text\":\"{text}\",\"id\":2}}\n")
}

/// Sends messages without waiting in between, so that the node puts several of them into one envelope.
fn publish(client: &mut Client, messages: &[(String, String)]) {
    client.write(String::from_iter(messages.iter().map(|(subject, text)| send_command(subject, text))));
    for _ in messages {
        let answer = client.answer("2");
        assert_eq!(answer.text("event"), "ok", "{}", answer.text("message"));
    }
}

/// Connects a client that gets no messages, so that it only has to read its answers.
fn publisher(path: &str) -> Client {
    let mut client = Client::new(path);
    client.write("{\"cmd\":\"visit\",\"room\":\"den\",\"noMessages\":true,\"id\":1}\n");
    assert_eq!(client.answer("1").text("event"), "ok");
    client
}

fn next_data(client: &mut Client) -> Json {
    let line =
        client.until(|line| matches!(line.text("event"), "data" | "message" | "said" | "gap" | "lagged"));
    assert_eq!(line.text("event"), "data");
    line
}

#[test]
fn a_service_has_256_subscribers_that_each_get_their_own_subject() {
    let dir = Dir::new();
    let (_node, path) = limited_node(&dir, SERVICE_KB);
    let mut subscribers = Vec::new();
    for number in 0..256 {
        let (client, answer) = follow(&path, &format!(r#""filter":"job/{number}""#));
        assert_eq!(answer.text("filter"), format!("job/{number}"));
        subscribers.push(client);
    }
    let mut publisher = publisher(&path);
    for round in 0..2 {
        let messages =
            Vec::from_iter((0..256).map(|number| (format!("job/{number}"), format!("{round} {number}"))));
        for part in messages.chunks(if round == 0 { 1 } else { 64 }) {
            publish(&mut publisher, part);
        }
        for (number, subscriber) in subscribers.iter_mut().enumerate() {
            assert_eq!(next_data(subscriber).text("text"), format!("{round} {number}"));
        }
    }
}

#[test]
fn a_stalled_client_delays_no_other_and_loses_nothing() {
    let dir = Dir::new();
    let (_node, path) = limited_node(&dir, SERVICE_KB);
    // These take the slots with large queues.
    let _first: Vec<Client> = (0..limits::CONTROL_CLIENTS).map(|_| publisher(&path)).collect();
    let [mut stalled, mut attentive] = [(); 2].map(|()| follow(&path, r#""filter":"a""#).0);
    let mut publisher = publisher(&path);
    let text_of = |number: usize| format!("{number:01000}");
    // The messages exceed the stalled client's queue and socket several times.
    let numbers = Vec::from_iter(0..600);
    for part in numbers.chunks(20) {
        let mut messages = Vec::new();
        for number in part {
            messages.extend([("a".to_owned(), text_of(*number)), ("b".to_owned(), "other".to_owned())]);
        }
        publish(&mut publisher, &messages);
        for number in part {
            assert_eq!(next_data(&mut attentive).text("text"), text_of(*number));
        }
    }
    for number in numbers {
        assert_eq!(next_data(&mut stalled).text("text"), text_of(number));
    }
}

#[test]
fn a_filtered_subscriber_resumes_without_a_gap_or_a_repeat() {
    let (mut ada, path) = steered("ada", &["--room", "den"]);
    let mut bob = Node::beside(&ada, "bob", &["--room", "den"]);
    bob.meets(&ada);
    let mut at_ada = publisher(&path);
    let (mut subscriber, answer) = follow(&path, r#""filter":"wanted/#""#);
    let mut cursor = answer.text("cursor").to_owned();
    let mut random = fastrand::Rng::with_seed(7);
    for round in 0..effort(8, 20) {
        publish(&mut at_ada, &[("other".to_owned(), "before bob".to_owned())]);
        // Bob's messages are all rejected, so only `position` events advance the cursor for him.
        for _ in 0..random.usize(1..4) {
            bob.done("send", &[("room", "den"), ("subject", "other"), ("text", "from bob")]);
            ada.wait("bob's message", |line| line.text("text") == "from bob");
        }
        let mut messages = vec![("wanted".to_owned(), format!("{round} first"))];
        for index in 0..random.usize(1..12) {
            let subject = if random.bool() { "wanted/too" } else { "other" };
            messages.push((subject.to_owned(), format!("{round} {index}")));
        }
        publish(&mut at_ada, &messages);

        // The client resumes after each message, and sometimes already after a `position` event.
        for (_, text) in messages.iter().filter(|(subject, _)| subject != "other") {
            let mut positions = BTreeMap::new();
            let mut has_message = false;
            while !has_message {
                let line = subscriber.until(|line| line.has("position") || line.has("unordered"));
                positions.insert(line.text("peerId").to_owned(), line.text("position").to_owned());
                has_message = line.text("event") != "position";
                if has_message {
                    assert_eq!((line.text("event"), line.text("text")), ("data", text.as_str()));
                } else if random.bool() {
                    continue;
                }
                let words = Vec::from_iter(std::mem::take(&mut positions).into_values()).join(" ");
                let answer;
                (subscriber, answer) =
                    follow(&path, &format!(r#""filter":"wanted/#","cursor":"{cursor} {words}""#));
                cursor = answer.text("cursor").to_owned();
            }
        }
    }
}

#[test]
fn the_last_positions_come_before_the_node_has_stopped() {
    let (_node, path) = steered("node", &["--room", "den"]);
    let (mut subscriber, _) = follow(&path, r#""filter":"wanted""#);
    let mut publisher = publisher(&path);
    // The first rejected message is reported at once, and the second is not.
    for text in ["first", "second"] {
        publish(&mut publisher, &[("other".to_owned(), text.to_owned())]);
    }
    publisher.write("{\"cmd\":\"quit\"}\n");
    for expected in ["position", "position", "stopped"] {
        let line = subscriber.until(|line| matches!(line.text("event"), "position" | "stopped"));
        assert_eq!(line.text("event"), expected);
    }
    assert!(subscriber.line().is_none());
}

#[test]
fn a_filter_applies_to_retained_values_and_keeps_out_chat_and_other_rooms() {
    let (mut node, path) = steered("node", &["--room", "den", "--room", "attic"]);
    let mut writer = publisher(&path);
    for subject in ["hall/temp", "hall/door"] {
        writer.write(send_command(subject, subject).replace("\"id\"", "\"retain\":true,\"id\""));
        assert_eq!(writer.answer("2").text("event"), "ok");
    }
    let (mut subscriber, _) = follow(&path, r#""filter":"+/temp","last":true"#);
    assert_eq!(next_data(&mut subscriber).text("text"), "hall/temp");
    node.done("send", &[("room", "den"), ("text", "chat")]);
    node.done("send", &[("room", "attic"), ("subject", "roof/temp"), ("text", "elsewhere")]);
    node.done("send", &[("room", "den"), ("subject", "cellar/temp"), ("text", "live")]);
    assert_eq!(next_data(&mut subscriber).text("text"), "live");

    writer.write("{\"cmd\":\"whoami\",\"id\":3}\n");
    let next = writer.until(|line| line.has("text") || line.has("id"));
    assert_eq!(next.text("cmd"), "whoami", "`noMessages` keeps all messages out");

    let refused = node.ask("follow", &[("room", "den"), ("filter", "a/#/b")]);
    assert!(refused.text("error") == "bad_value" && refused.text("message").contains("a/#/b"));
}

#[test]
fn a_full_router_refuses_a_subscriber_with_the_cause_and_still_answers_questions() {
    let dir = Dir::new();
    let (_node, path) = limited_node(&dir, ROUTER_KB);
    let mut crowd: Vec<Client> = (0..limits::CONTROL_CLIENTS).map(|_| publisher(&path)).collect();
    assert_eq!(ctl(&path, &["status"]).code, Some(0));

    // The error answers `follow`, and does not come at the end of a visit.
    let mut ninth = Client::new(&path);
    ninth.write("{\"cmd\":\"follow\",\"id\":1}\n");
    assert_eq!(ninth.line().expect("a refusal").text("error"), "too_many_clients");
    let ended = finish(&dir, &["sub", "--control", &path, "den/x"]);
    assert!(ended.code == Some(3) && ended.stderr.contains("memory budget of 12 MiB"), "{ended:?}");

    let visitors: Vec<Client> = (0..limits::CONTROL_VISITORS).map(|_| Client::greeted(&path)).collect();
    let mut late = Client::new(&path);
    assert_eq!(late.line().expect("a refusal").text("error"), "too_many_clients");
    assert!(late.line().is_none());
    let ended = ctl(&path, &["status"]);
    assert!(ended.code == Some(3) && ended.stderr.contains("clients already"), "{ended:?}");
    for _ in 0..2000 {
        drop(UnixStream::connect(&path).expect("it takes connections"));
    }
    crowd[0].write("{\"cmd\":\"whoami\",\"id\":3}\n");
    assert_eq!(crowd[0].answer("3").text("event"), "ok");

    drop((crowd.pop(), visitors));
    let subscribe = || finish(&dir, &["sub", "--control", &path, "den/x", "--timeout", "1"]);
    until("a free slot", || (subscribe().code == Some(0)).then_some(()));
}

#[test]
fn a_router_refuses_none_of_many_simultaneous_upgrades() {
    let dir = Dir::new();
    let (node, path) = limited_node(&dir, ROUTER_KB);
    node.pause(true);
    let mut callers = Vec::new();
    for _ in 0..100 {
        let caller = Client::new(&path);
        caller.write("{\"upgrade\":\"members\"}\n");
        callers.push(caller);
    }
    node.pause(false);
    for mut caller in callers {
        assert_eq!(caller.until(|line| matches!(line.text("event"), "ok" | "error")).text("event"), "ok");
    }
}

#[test]
fn sub_suggests_the_filter_that_was_meant() {
    let dir = Arc::new(Dir::new());
    let (_node, path) = limited_node(&dir, SERVICE_KB);
    let starred = Program::start("starred", &dir, &["sub", "--control", &path, "den/*/temp"]);
    starred.until_logged("did you mean 'den/+/temp'?");

    let _listener = follow(&path, r#""filter":"nothing""#);
    let mut chat = Program::start("chat", &dir, &["sub", "--control", &path, "den"]);
    let mut publisher = publisher(&path);
    until("the hint", || {
        publish(&mut publisher, &[("hall/temp".to_owned(), "21".to_owned())]);
        chat.log().contains("use 'den/#'").then_some(())
    });
    publish(&mut publisher, &[("hall/temp".to_owned(), "22".to_owned())]);
    assert_eq!(ctl(&path, &["send", "hello"]).code, Some(0));
    assert_eq!(chat.next_line().as_deref(), Some("hello"));
    assert_eq!(chat.log().matches("den/#").count(), 1);
}
