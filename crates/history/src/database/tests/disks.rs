//! Small, full and read-only file systems.

use std::process::Command;

use warren_base::store::Disk;

use super::*;

/// A file system that is mounted until the test is over.
pub(super) struct TestDisk(pub(super) TestDir);

impl TestDisk {
    fn tmpfs(bytes: u64) -> Self {
        let disk = TestDisk(TestDir::new());
        disk.mount(&format!("size={bytes}"));
        disk
    }

    /// Mounts an empty exFAT disk. The loop device keeps its image.
    pub(super) fn exfat() -> Self {
        let disk = TestDisk(TestDir::new());
        let images = TestDir::new();
        let script = r#"truncate -s 32M disk && mkfs.exfat disk && mount -t exfat-fuse -o loop disk "$0""#;
        let output = Command::new("sh").args(["-c", script]).arg(&disk.0.0).current_dir(&images.0).output();
        let output = output.expect("a shell");
        assert!(output.status.success(), "{output:?}");
        disk
    }

    fn mount(&self, options: &str) {
        let status =
            Command::new("mount").args(["-t", "tmpfs", "-o", options, "tmpfs"]).arg(&self.0.0).status();
        assert!(status.expect("mount").success());
    }
}

impl Drop for TestDisk {
    fn drop(&mut self) {
        // If it stays, so does the directory, which is temporary.
        let _ = Command::new("umount").arg("--lazy").arg(&self.0.0).status();
    }
}

#[test]
#[ignore = "needs root"]
fn a_flood_leaves_a_tenth_of_a_small_disk_free() {
    for bytes in [MB / 2, 8 * MB] {
        let disk = TestDisk::tmpfs(bytes);
        let mut database = open(&disk.0).0;
        for number in 0..1200 {
            database.put(&den(), with_run(0, message(0, number, [100, 16_000][number as usize % 2])));
            assert!(Disk::of(&disk.0.0).expect("its size").free >= bytes / 10, "at {number} of {bytes}");
        }
        assert!(
            database.extents()[0].1.reach.bytes as u64 > bytes / 3
                && fault_kinds(&database) == [Kind::OverBudget]
        );
    }
}

#[test]
#[ignore = "needs root"]
fn a_disk_that_others_have_filled_costs_no_message_and_is_used_again_when_it_has_room() {
    let disk = TestDisk::tmpfs(4 * MB);
    let filler = disk.0.0.join("filler");
    open(&disk.0).0.put(&den(), (0..100).map(|number| Write::Add(message(0, number, 5000))));
    fs::write(&filler, vec![0; 4 << 20]).expect_err("it does not fit");
    let mut database = open_with(&disk.0, bounded(9 * MB)).0;
    let result = database.write(&den(), with_run(0, message(0, 100, 5000))).and_then(|()| database.commit(0));
    assert_eq!(result.map_err(|e| e.kind()), Err(io::ErrorKind::StorageFull));
    fs::remove_file(filler).expect("it is removed");
    database.put(&den(), with_run(0, message(0, 101, 5000)));
    assert!(database.numbers().into_iter().eq((0..100).chain([101])));
    drop(database);
    assert_eq!(open(&disk.0).1.bytes, 9 * MB);
    disk.mount("remount,ro");
    let error = try_open(&disk.0, DiskKeep::default()).err().expect("it cannot write");
    assert_eq!(error.kind(), io::ErrorKind::ReadOnlyFilesystem);
}

#[test]
#[ignore = "needs root"]
fn only_a_queue_uses_the_last_tenth_of_a_large_disk() {
    let disk = TestDisk::tmpfs(limits::SMALL_DISK_BYTES);
    let filler = fs::File::create(disk.0.0.join("filler")).expect("a file");
    let mut database = open_with(&disk.0, bounded(50 * MB)).0;
    let messages =
        |numbers: std::ops::Range<u32>| numbers.map(|number| Write::Add(message(0, number, 16_000)));
    database.put(&den(), messages(0..50));
    rustix::fs::fallocate(filler, rustix::fs::FallocateFlags::empty(), 0, 236 * MB).expect("it fits");
    database.put(&den(), messages(50..100));
    let first = database.numbers()[0];
    database.put(&den(), [Write::HasQueue(true)].into_iter().chain(messages(100..300)));
    assert!(first > 0 && database.numbers().into_iter().eq(first..300));
    database.put(&den(), messages(300..1200));
    assert!(Disk::of(&disk.0.0).expect("its size").free > space::HEADROOM_BYTES);
}
