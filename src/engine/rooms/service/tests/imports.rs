//! Readers of a history that came from the files of 0.2 or 0.3.

use std::time::Duration;

use super::{
    network::{held, room},
    revisions::{apart, follow, restart, say},
};
use crate::{base::files::TestDir, engine::rooms::history::Disk};

#[test]
fn a_reader_gets_the_lines_that_were_stored_after_a_later_one() {
    let (mut network, dir) = (apart(2, false), TestDir::new());
    (0..4).for_each(|number| say(&mut network, &format!("line {number}")));
    let lines = held(&network, 0);
    for numbers in [[0, 3], [1, 2]] {
        let mut files = Disk::open(dir.0.clone(), &mut |_, _| {}).expect("a directory");
        numbers.into_iter().for_each(|number| files.add(&room(), &lines[number], network.now));
        smol::block_on(files.end(network.machines[1].node.rooms.log().history()));
    }
    let _in_use = network.machines[1].disk.replace(dir);
    for _ in 0..2 {
        restart(&mut network, 1);
        let (events, mut read) = (follow(&mut network, 1), String::new());
        for _ in 0..20 {
            network.run(Duration::from_secs(1));
            read.extend(std::iter::from_fn(|| events.try_recv()).map(|item| format!("{item:?}")));
        }
        let numbers: Vec<_> = read.split("\"line ").skip(1).map(|rest| &rest[..1]).collect();
        assert!(numbers == ["0", "1", "2", "3"] && !read.contains("Gap"), "{read}");
    }
}
