//! Plain TCP connections of the test on a machine's loopback, for the two ends of a forwarded port.

use std::{
    mem,
    net::{Ipv4Addr, SocketAddrV4},
    os::fd::{AsFd, OwnedFd},
};

use super::{MachineId, World};
use crate::{
    machine::ChannelId,
    network::{SocketId, SocketKind},
};

/// A port at which the test listens.
pub struct Listener {
    machine: MachineId,
    socket: SocketId,
    file: OwnedFd,
}

/// The test's end of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Stream {
    machine: MachineId,
    pub(super) channel: ChannelId,
}

impl World {
    #[track_caller]
    pub fn listen(&mut self, machine: MachineId, port: u16) -> Listener {
        let network = &mut self.kernel.network;
        let file = network.open(self.kernel.machines[machine.0].host, SocketKind::Tcp);
        let socket = network.socket_of(&rustix::fs::fstat(&file).expect("an open file")).expect("a socket");
        network.bind(socket, SocketAddrV4::new(Ipv4Addr::LOCALHOST, port)).expect("the port is free");
        network.listen(socket).expect("the socket is bound");
        Listener { machine, socket, file }
    }

    /// Takes a connection that waits at a listener.
    pub fn accept(&mut self, listener: &Listener) -> Option<Stream> {
        let (file, _) = self.kernel.network.accept(listener.socket, listener.file.as_fd()).ok()?;
        Some(self.add_stream(listener.machine, file))
    }

    /// Connects to a port, unless nothing listens there.
    pub fn connect_to_port(&mut self, machine: MachineId, port: u16) -> Option<Stream> {
        let file = self.kernel.network.connect_locally(self.kernel.machines[machine.0].host, port)?;
        Some(self.add_stream(machine, file))
    }

    /// Queues bytes, which are sent as fast as the other end takes them.
    pub fn write(&mut self, stream: Stream, bytes: &[u8]) {
        self.kernel.machines[stream.machine.0].channel(stream.channel).send(bytes);
    }

    /// Takes the bytes that have arrived.
    pub fn read(&mut self, stream: Stream) -> Vec<u8> {
        mem::take(&mut self.kernel.machines[stream.machine.0].input(stream.channel).received)
    }

    fn add_stream(&mut self, machine: MachineId, file: OwnedFd) -> Stream {
        Stream { machine, channel: self.kernel.machines[machine.0].add_channel(file, true) }
    }
}
