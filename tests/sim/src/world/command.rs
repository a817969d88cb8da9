//! Processes of the program: a machine's node, and commands such as `warren pub`.

use std::{
    env,
    process::{Command, ExitStatus},
};

use super::{MachineId, World, node::CONTROL_SOCKET};
use crate::machine::Spawned;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandId(usize);

/// What a command has written so far, and how it has ended.
#[derive(Clone, Debug, Default)]
pub struct Output {
    /// `None` while the command runs.
    pub status: Option<ExitStatus>,
    pub stdout: Vec<String>,
    pub stderr: Vec<String>,
}

impl Output {
    /// Returns the exit code, unless the command still runs or a signal has ended it.
    pub fn code(&self) -> Option<i32> {
        self.status?.code()
    }
}

pub(super) struct Job {
    machine: MachineId,
    process: Spawned,
    output: Output,
}

impl World {
    /// Runs a command such as `["pub", "den", "hello"]` to its end. Time passes meanwhile.
    #[track_caller]
    pub fn command(&mut self, machine: MachineId, args: &[&str]) -> Output {
        let command = self.spawn_command(machine, args);
        self.close_input(command);
        self.wait_for_command(command)
    }

    /// Starts a command. It finds the machine's node by itself.
    pub fn spawn_command(&mut self, machine: MachineId, args: &[&str]) -> CommandId {
        self.record(machine, &format!("$ warren {}", args.join(" ")));
        let directory = self.directory(machine);
        let mut command = Command::new(&self.program);
        command.args(args).current_dir(directory).env_clear();
        command.env("HOME", directory).env("TMPDIR", directory).env("TZ", "UTC");
        command.env("WARREN_CONTROL", directory.join(CONTROL_SOCKET));
        command.envs(env::var_os("WARREN_SIM_LOG").map(|filter| ("RUST_LOG", filter)));
        let process = match self.kernel.spawn(machine.0, &mut command) {
            Ok(process) => process,
            Err(error) => panic!("cannot start a process: {error}; {}", crate::REQUIREMENTS),
        };
        self.jobs.push(Job { machine, process, output: Output::default() });
        CommandId(self.jobs.len() - 1)
    }

    pub fn close_input(&mut self, command: CommandId) {
        let Job { machine, process, output } = &self.jobs[command.0];
        if output.status.is_none() {
            self.kernel.machines[machine.0].channel(process.input).finish();
        }
    }

    /// Sends a signal, such as `libc::SIGTERM`, to a command that still runs.
    pub fn signal_command(&mut self, command: CommandId, signal: i32) {
        let Job { machine, process, ref output } = self.jobs[command.0];
        if output.status.is_none() {
            self.kernel.machines[machine.0].signal(process.pid, signal);
            self.collect(machine);
        }
    }

    pub fn output(&self, command: CommandId) -> &Output {
        &self.jobs[command.0].output
    }

    /// Lets time pass until a command has ended.
    #[track_caller]
    pub fn wait_for_command(&mut self, command: CommandId) -> Output {
        self.wait_until("a command has ended", |world| world.output(command).status.is_some());
        self.output(command).clone()
    }

    pub(super) fn collect_jobs(&mut self, at: MachineId) {
        let now = self.now();
        let machine = &mut self.kernel.machines[at.0];
        let name = &self.nodes[at.0].name;
        for Job { process, output, .. } in self.jobs.iter_mut().filter(|job| job.machine == at) {
            if output.status.is_some() {
                continue;
            }
            output.status = machine.take_exit(process.pid);
            for (id, lines) in [(process.errors, &mut output.stderr), (process.output, &mut output.stdout)] {
                let channel = machine.input(id);
                if let Some(status) = output.status {
                    channel.read_to_end(status.code().is_none(), now);
                }
                while let Some(line) = channel.take_line() {
                    self.trace.add(now, name, &line);
                    lines.push(line);
                }
            }
            if let Some(status) = output.status {
                self.trace.add(now, name, &format!("a process has ended with {status}"));
                for id in [process.input, process.output, process.errors] {
                    machine.remove_channel(id);
                }
            }
        }
    }
}
