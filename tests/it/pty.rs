//! A program at a real terminal, of which the test has the keyboard and the screen.

use std::{
    ffi::CStr,
    fs::{File, OpenOptions},
    io::{Read, Write},
    os::{fd::AsRawFd, unix::fs::OpenOptionsExt},
    process::{Child, Command},
    sync::mpsc::{self, Receiver},
    thread,
    time::Instant,
};

use rustix::termios::{Winsize, tcsetwinsize};

use crate::net::{Dir, PATIENCE, quiet, warren};

/// Dropping it kills the program.
pub(crate) struct Pty {
    pub(crate) child: Child,
    keyboard: File,
    screen: Receiver<Vec<u8>>,
    /// What the terminal has shown behind the latest text that was waited for.
    unread: Vec<u8>,
}

impl Pty {
    /// Starts a program at a terminal that does not report its size.
    pub(crate) fn start(command: Command) -> Self {
        Self::of_size(command, 0, 0)
    }

    pub(crate) fn of_size(mut command: Command, columns: u16, lines: u16) -> Self {
        let open = |path: &str| {
            OpenOptions::new()
                .read(true)
                .write(true)
                .custom_flags(libc::O_NOCTTY)
                .open(path)
                .expect("a terminal")
        };
        let (keyboard, mut name) = (open("/dev/ptmx"), [0u8; 64]);
        // SAFETY: the file is open, and the name has the length that is given.
        let results = unsafe {
            let fd = keyboard.as_raw_fd();
            [libc::unlockpt(fd), libc::ptsname_r(fd, name.as_mut_ptr().cast(), name.len())]
        };
        assert_eq!(results, [0, 0]);
        let terminal = open(CStr::from_bytes_until_nul(&name).expect("it ends").to_str().expect("text"));
        let size = Winsize { ws_col: columns, ws_row: lines, ws_xpixel: 0, ws_ypixel: 0 };
        tcsetwinsize(&terminal, size).expect("a size");
        let copy = |file: &File| file.try_clone().expect("a descriptor");
        command.env("NO_COLOR", "1").stdin(copy(&terminal)).stdout(copy(&terminal)).stderr(terminal);
        let child = command.spawn().expect("the program starts");
        let ((sender, screen), mut output) = (mpsc::channel(), copy(&keyboard));
        thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = output.read(&mut bytes)
                && sender.send(bytes[..count].to_vec()).is_ok()
            {}
        });
        Pty { child, keyboard, screen, unread: Vec::new() }
    }

    pub(crate) fn press(&mut self, keys: &str) {
        self.keyboard.write_all(keys.as_bytes()).expect("it reads");
    }

    /// Waits until the terminal shows a text, and returns what it has shown up to there since the last call.
    pub(crate) fn shows(&mut self, text: &str) -> String {
        let deadline = Instant::now() + PATIENCE;
        loop {
            if let Some(at) = self.unread.windows(text.len()).position(|part| part == text.as_bytes()) {
                let shown: Vec<u8> = self.unread.drain(..at + text.len()).collect();
                return String::from_utf8_lossy(&shown).into_owned();
            }
            match self.screen.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(bytes) => self.unread.extend(bytes),
                Err(_) => panic!("no '{text}' on the terminal: {:?}", String::from_utf8_lossy(&self.unread)),
            }
        }
    }
}

impl Drop for Pty {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The program with these words at a terminal.
pub(crate) fn terminal(dir: &Dir, words: &[&str]) -> Pty {
    let mut command = warren(dir);
    command.args(quiet(words));
    Pty::start(command)
}
