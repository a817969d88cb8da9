//! The entry point of the `warren` binary. It sets up what belongs to the whole process (crash handler, time
//! zone, arguments and heap), and then calls the library, which does the rest.

mod app {
    pub(crate) mod process;
}

use std::process::ExitCode;

use warren::entry::{self, EDITOR, PRIVATE};

use crate::app::process::{children, crash, heap, hidden_arguments, os_text, paging, sockets, time_zone};

fn main() -> ExitCode {
    if cfg!(target_arch = "mips") {
        paging::read_on_demand();
    }
    crash::install_handler();
    if EDITOR.is_built {
        time_zone::load_from_openwrt();
        entry::set_offset(time_zone::offset);
    }
    entry::set_socket_meter(sockets::bytes);
    let args: Vec<String> = std::env::args_os().skip(1).map(os_text::encode).collect();
    let args = if PRIVATE.is_built { hidden_arguments::hide(args) } else { args };
    entry::main(&args, heap::TRIM, children::ssh, children::spawn)
}
