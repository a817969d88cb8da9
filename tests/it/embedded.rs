//! A program that was written against the Rust interface of 0.2.

use std::sync::Arc;

use smol::{Executor, Timer, future};
use warren::{
    api::{Answer, Command, Event, EventBus, EventReader, Handle, Item, Refusal},
    cli::{self, NodeCommand, NodeOptions, Subcommand},
    config::Config,
    face::json,
    identity,
    node::Node,
    rooms::Content,
};

use crate::net::{LOOPBACK, PATIENCE};

fn options(line: &str) -> NodeOptions {
    let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
    match cli::parse(&args).map(|warren| warren.command) {
        Ok(Some(Subcommand::Run(NodeCommand(options)))) => *options,
        other => panic!("{line}: {other:?}"),
    }
}

/// A node in the room `den` that touches no file.
fn node(seed: u64, executor: &Arc<Executor<'static>>) -> (Node, Handle) {
    let given = options(&format!("run --room den --listen {LOOPBACK} --secret-key-seed {seed}"));
    let mut config = Config::new(given).expect("a configuration");
    config.nick = format!("node {seed}").parse().ok();
    Node::new(&config, identity::from_seed(seed), executor.clone()).expect("a node")
}

async fn until<T>(events: &EventReader, wanted: impl Fn(&Event) -> Option<T>) -> T {
    loop {
        if let Item::Event(event) = events.next().await.expect("the node runs")
            && let Some(found) = wanted(&event)
        {
            return found;
        }
    }
}

fn in_time(test: impl Future<Output = ()>) {
    smol::block_on(future::or(Box::pin(test), async {
        Timer::after(PATIENCE).await;
        panic!("it takes too long");
    }));
}

#[test]
fn two_embedded_nodes_exchange_a_message() {
    let executor = Arc::new(Executor::new());
    let ((ada_node, ada), (bob_node, bob)) = (node(1, &executor), node(2, &executor));
    let (ada_events, bob_events) = (ada.subscribe(), bob.subscribe());
    let talk = async {
        let say = json::parse(r#"{"cmd":"send","text":"hello"}"#).expect("a command").command;
        let alone = bob.ask(say.clone()).await.expect_err("nobody is there");
        assert!(matches!(&alone, Refusal::NoPeers(room) if room.as_str() == "den"), "{alone:?}");
        assert!(alone.to_string().starts_with("nobody else is in room 'den'"), "{alone}");

        let address =
            |event: &Event| if let Event::Listening(addr) = event { Some(addr.clone()) } else { None };
        bob.ask(Command::Connect(until(&ada_events, address).await)).await.expect("it dials");
        until(&bob_events, |event| matches!(event, Event::MemberJoined { .. }).then_some(())).await;
        let answer = bob.submit(say).await.expect("it runs").recv().await;
        let Ok(Ok(Answer::Sent { id, .. })) = answer else { panic!("{answer:?}") };

        let heard = until(&ada_events, |event| match event {
            Event::Message(message) => Some((message.clone(), json::event(event))),
            _ => None,
        });
        let (message, line) = heard.await;
        assert!(matches!(&message.content, Content::Text(text) if text == "hello") && message.id == id);
        assert!(line.contains(r#""nick":"node 2""#), "{line}");
        ada.stop();
        bob.ask(Command::Quit).await.expect("it ends");
    };
    in_time(executor.run(async {
        future::zip(future::zip(Box::pin(ada_node.run()), Box::pin(bob_node.run())), talk).await;
        assert_eq!(ada.ask(Command::Peers).await.err(), Some(Refusal::Ended));
    }));
}

#[test]
fn an_option_that_0_2_did_not_have_is_refused_and_not_dropped() {
    let parsed = cli::parse(&["run".into(), "--live".into()]);
    assert!(matches!(&parsed, Err(cli::Exit::Usage(why)) if why.contains("--live")), "{parsed:?}");
    assert!(cli::parse_line(cli::Mode::Run, "live").is_err());
    assert!(cli::parse_line(cli::Mode::Run, "json").is_ok_and(|options| options.json));
}

/// A tunnel lasts as long as the queue of its answer is open.
#[test]
fn a_program_can_stand_in_for_the_node_and_either_side_can_close_an_answer() {
    let (handle, mut inbox) = Handle::new(EventBus::default());
    in_time(async {
        for is_closed_by_face in [true, false] {
            let answers = handle.submit_as(Command::Peers, true).await.expect("a place in the queue");
            let request = inbox.requests.next(false).await.expect("the request");
            assert!(matches!(request.command, Command::Peers) && request.is_remote);
            request.answer.send(Err(Refusal::NoRoom)).await.expect("the face waits");
            assert!(matches!(answers.recv().await, Ok(Err(Refusal::NoRoom))));
            if is_closed_by_face {
                answers.close();
                request.answer.closed().await;
            } else {
                drop(request);
                assert!(answers.recv().await.is_err());
            }
        }
    });
}

#[test]
#[cfg(feature = "history")]
fn the_reference_to_a_large_value_is_never_shown() {
    let executor = Arc::new(Executor::new());
    let (node, reader) = node(1, &executor);
    let (writer, events) = (reader.clone(), reader.subscribe());
    let command = |line: &str| json::parse(line).expect("a command").command;
    let talk = async {
        for text in ["x".repeat(20_000), "small".into()] {
            let line =
                format!(r#"{{"cmd":"send","subject":"{}","retain":true,"text":"{text}"}}"#, text.len());
            writer.ask(command(&line)).await.expect("it is sent");
        }
        let mut missed = 0;
        let first = loop {
            match events.next().await.expect("the node runs") {
                Item::Missed(count) => missed += count,
                Item::Event(event) if matches!(*event, Event::Data(_)) => break json::event(&event),
                Item::Event(_) => {}
            }
        };
        assert!(missed == 1 && first.contains("small"), "{missed}, {first}");
        let history = reader.ask(command(r##"{"cmd":"history","subject":"#"}"##)).await;
        assert!(matches!(&history, Ok(Answer::History(_, messages)) if messages.len() == 1), "{history:?}");
        reader.stop();
    };
    in_time(executor.run(async {
        future::zip(Box::pin(node.run()), Box::pin(talk)).await;
    }));
}
