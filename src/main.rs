//! What belongs to the process: its signal handler, time zone, arguments and heap. The library does the rest.

mod crash;
mod heap;
mod hidden_arguments;
// The library has the same file, and does not export it.
#[allow(dead_code)]
#[path = "files/os_text.rs"]
mod os_text;
mod processes;
mod time_zone;

use std::process::ExitCode;

use warren::{entry, face::local_time, features};

fn main() -> ExitCode {
    crash::install_handler();
    if features::EDITOR.is_built {
        time_zone::adopt_that_of_openwrt();
        local_time::set_offset(time_zone::offset);
    }
    let args: Vec<String> = std::env::args_os().skip(1).map(os_text::encode).collect();
    let args = if features::PRIVATE.is_built { hidden_arguments::hide(args) } else { args };
    entry::main(&args, heap::TRIM, processes::ssh, processes::spawn)
}
