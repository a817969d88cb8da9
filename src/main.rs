//! The entry point of the `warren` binary. It sets up what belongs to the whole process (crash handler, time
//! zone, arguments and heap), and then calls the library, which does the rest.

mod app {
    pub(crate) mod process;
}

use std::process::ExitCode;

use warren::entry::{self, EDITOR, EXEC, PAIRING, PRIVATE};

use crate::app::process::{
    children, crash, guard, heap, hidden_arguments, os_text, paging, sockets, time_zone,
};

fn main() -> ExitCode {
    if EXEC.is_built && std::env::args_os().skip(1).eq([entry::INIT_ARGUMENT]) {
        return entry::run_init(&children::INIT_CALLS);
    }
    if EXEC.is_built && std::env::args_os().skip(1).eq([entry::GUARD_ARGUMENT]) {
        return entry::run_guard(&guard::CALLS);
    }
    if cfg!(target_arch = "mips") {
        // Turn off the kernel's read-ahead of the program's code. On a router that is short of memory, those
        // pages are dropped and decompressed from flash again and again, which costs much CPU.
        paging::read_on_demand();
    }
    crash::install_handler();
    // `is_built` is whether this build has a feature. `EDITOR` is the line editor, and `PRIVATE` is private
    // rooms.
    if EDITOR.is_built {
        time_zone::load_from_openwrt();
        entry::set_offset(time_zone::offset);
    }
    // Let the library measure the memory that the kernel holds for this process's sockets.
    entry::set_socket_meter(sockets::bytes);
    let args: Vec<String> = std::env::args_os().skip(1).map(os_text::encode).collect();
    // Hide the invitations and pairing codes in the arguments from other users. This may restart the process.
    let args = if PRIVATE.is_built || PAIRING.is_built { hidden_arguments::hide(args) } else { args };
    // The three functions need unsafe code, which the library forbids. They return freed memory to the
    // system, replace this process by ssh, and start a child.
    let code = entry::main(&args, heap::TRIM, children::ssh, children::spawn);
    if entry::is_interrupted(code) {
        children::raise_interrupt();
    }
    code
}
