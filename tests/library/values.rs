//! Values of more than 16 KiB.

use std::time::Duration;

use smol::future;
use warren::{ErrorKind, Start};

use crate::{builder, family, kind, next_text, run};

fn picture(size: u32) -> Vec<u8> {
    (0..size).map(|at| (at.wrapping_mul(2_654_435_761) >> 24) as u8).collect()
}

#[test]
fn a_large_value_comes_whole_and_in_its_turn() {
    run(async {
        let [(_ada, home), (_bob, room)] = family().await?;
        let (mut all, picture) = (room.subscribe("#").await?, picture(300_000));
        home.publish("light", "on").await?;
        home.publish_retained("photo", picture.clone()).await?;
        home.publish("light", "off").await?;
        assert_eq!(next_text(&mut all).await?, "on");

        // Neither the value nor its place is lost with a future that is dropped.
        let before = all.cursor();
        let photo = loop {
            match future::poll_once(all.next()).await {
                Some(next) => break next.expect("a message")?,
                None => assert_eq!(all.cursor().to_string(), before.to_string()),
            }
            smol::Timer::after(Duration::from_millis(1)).await;
        };
        assert!(photo.payload() == picture && photo.is_retained() && photo.subject() == "photo");
        let mut resumed = room.subscribe_from("#", Start::Cursor(all.cursor())).await?;
        assert_eq!([next_text(&mut all).await?, next_text(&mut resumed).await?], ["off", "off"]);

        for start in [Start::Retained, Start::Cursor(before)] {
            let again = room.subscribe_from("photo", start).await?.next().await.expect("a message")?;
            assert!(again.payload() == picture);
        }
        assert!(room.retained("#").await?[0].payload() == picture);
        assert_eq!(kind(home.publish("photo", vec![0; (16 << 20) + 1]).await), Some(ErrorKind::TooLarge));
        Ok(())
    });
}

#[test]
fn an_error_counts_the_messages_that_were_sent() {
    run(async {
        let [(ada, home), (_bob, room)] = family().await?;
        let mut chat = room.chat().await?;
        let refused = home.say_all(["one", "two", "three", "", "never"]).await.expect_err("an empty text");
        assert_eq!((refused.kind(), refused.sent()), (ErrorKind::Invalid, 3));
        home.say("the end").await?;
        for text in ["one", "two", "three", "the end"] {
            assert_eq!(next_text(&mut chat).await?, text);
        }
        ada.shutdown().await?;
        assert_eq!(home.say("too late").await.expect_err("no node").sent(), 0);
        Ok(())
    });
}

#[test]
fn a_value_beyond_the_budget_is_a_gap() {
    run(async {
        let ada = builder("ada").spawn().await?;
        let router = builder("router").history(Duration::from_secs(3600), 256 * 1024).spawn().await?;
        let den = ada.join("den").await?;
        let room = router.join(den.invite().await?).await?;
        let mut all = room.subscribe("#").await?;
        den.publish("light", "on").await?;
        den.publish_retained("photo", picture(200_000)).await?;
        den.publish("light", "off").await?;
        assert_eq!(next_text(&mut all).await?, "on");
        let gap = all.next().await.expect("a gap").expect_err("it does not fit");
        assert!(
            gap.count() == 1 && gap.author() == Some(ada.id()) && gap.to_string().contains("'photo'"),
            "{gap}"
        );
        assert_eq!(next_text(&mut all).await?, "off");
        assert_eq!(kind(room.retained("#").await), Some(ErrorKind::Gap));
        Ok(())
    });
}

#[test]
fn a_queue_takes_values_before_any_member_is_there() {
    run(async {
        let (ada, bob) = (builder("ada").spawn().await?, builder("bob").spawn().await?);
        let den = ada.join("den").await?.with_patience(Duration::ZERO).with_queue(true);
        let values = [picture(1), picture(2), picture(3), picture(50_000)];
        den.publish_all("a", values.clone()).await?;
        let room = bob.join(den.invite().await?).await?;
        let mut all = room.subscribe_from("a", Start::Since(std::time::UNIX_EPOCH)).await?;
        for value in values {
            assert!(all.next().await.expect("a message")?.payload() == value);
        }
        Ok(())
    });
}

#[test]
fn with_late_the_values_of_a_gap_come_from_a_member_that_has_them() {
    run(async {
        let ada = builder("ada").history(Duration::from_secs(3600), 256 << 10).spawn().await?;
        let (den, bob) = (ada.join("den").await?, builder("bob").spawn().await?);
        let room = bob.join(den.invite().await?).await?;
        let (start, mut all) = (den.subscribe("a").await?.cursor(), room.subscribe("a").await?);
        for number in 0..60 {
            den.publish("a", vec![number; 8000]).await?;
            assert_eq!(all.next().await.expect("a message")?.payload()[0], number);
        }
        let mut small = den.subscribe_from("a", Start::Cursor(start).with_late()).await?;
        assert!(
            small.next().await.expect("a gap").is_err(),
            "the small history has dropped the first values"
        );
        let first = small.next().await.expect("a message")?.payload()[0];
        let resumed = || Start::Cursor(small.cursor());
        for (start, next) in [(resumed(), first + 1), (resumed().with_late(), 0)] {
            let message = room.subscribe_from("a", start).await?.next().await.expect("a message")?;
            assert_eq!(message.payload()[0], next);
        }
        Ok(())
    });
}
