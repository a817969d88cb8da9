//! [`Client`], the wrapper of release 0.2 for subcommands that talk to a running node.
//!
//! A build without the control socket rejects those subcommands, and links neither their parsers nor their help.

use argh::{ArgsInfo, CommandInfo, CommandInfoWithArgs, EarlyExit, FromArgs, SubCommand};

use crate::base::features;

/// The options of a subcommand that needs the control socket.
#[derive(Debug)]
pub struct Client<T>(pub T);

impl<T: FromArgs> FromArgs for Client<T> {
    fn from_args(name: &[&str], args: &[&str]) -> Result<Self, EarlyExit> {
        if features::CONTROL.is_built {
            T::from_args(name, args).map(Client)
        } else {
            let output = format!("this warren was built without {}", features::CONTROL.noun);
            Err(EarlyExit { output, status: Err(()) })
        }
    }
}

impl<T: SubCommand> SubCommand for Client<T> {
    const COMMAND: &'static CommandInfo = if features::CONTROL.is_built {
        T::COMMAND
    } else {
        &CommandInfo { description: "Not in this build.", ..*T::COMMAND }
    };
}

impl<T: ArgsInfo> ArgsInfo for Client<T> {
    fn get_args_info() -> CommandInfoWithArgs {
        T::get_args_info()
    }
}
