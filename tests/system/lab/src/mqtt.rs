//! A client of MQTT 3.1.1 that costs little beside the broker that it measures, and can send any bytes; and brokers for it.

use std::fs;
use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::node::PROMPTLY;
use crate::running::Running;
use crate::wait::eventually;
use crate::{Host, World};

/// Flags of a PUBLISH.
pub const RETAIN: u8 = 1;
pub const QOS_1: u8 = 2;

/// The room of warren's broker, and the words that start that.
pub const ROOM: &str = "homes";
pub const BROKER: [&str; 5] = ["run", "--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM];

/// Each read and write fails after 30 s.
pub struct Client(BufReader<TcpStream>);

/// A packet with this first byte.
pub fn packet(first: u8, parts: &[&[u8]]) -> Vec<u8> {
    let (mut packet, body) = (vec![first], parts.concat());
    let mut length = body.len();
    while length >= 0x80 {
        packet.push(length as u8 | 0x80);
        length >>= 7;
    }
    packet.push(length as u8);
    packet.extend(body);
    packet
}

/// The body of a packet whose first byte was read. It may have `most` bytes.
pub fn read_body(input: &mut impl Read, most: usize) -> Result<Vec<u8>> {
    let (mut byte, mut length) = ([0], 0);
    for shift in [0, 7, 14, 21] {
        input.read_exact(&mut byte)?;
        length |= usize::from(byte[0] & 0x7f) << shift;
        if byte[0] < 0x80 {
            ensure!(length <= most, "a packet of {length} bytes");
            let mut body = vec![0; length];
            input.read_exact(&mut body)?;
            return Ok(body);
        }
    }
    bail!("a length without an end")
}

/// A string behind its length.
pub fn text(text: &str) -> Vec<u8> {
    [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat()
}

/// A PUBLISH. Its packet identifier follows from `number`.
pub fn publish(flags: u8, number: usize, topic: &str, payload: &[u8]) -> Vec<u8> {
    let id = (1 + (number % 0xffff) as u16).to_be_bytes();
    packet(0x30 | flags, &[&text(topic), if flags & 6 == 0 { &[] } else { &id }, payload])
}

/// A SUBSCRIBE at QoS 1.
pub fn subscribe(filter: &str) -> Vec<u8> {
    packet(0x82, &[&[0, 1], &text(filter), &[1]])
}

impl Client {
    /// It has sent nothing yet.
    pub fn new(socket: TcpStream) -> Result<Self> {
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(Duration::from_secs(30)))?;
        socket.set_write_timeout(Some(Duration::from_secs(30)))?;
        Ok(Client(BufReader::new(socket)))
    }

    /// A clean session without a keep alive. `login`: user and password. The error of a refusal has its return code.
    pub fn connect(socket: TcpStream, login: Option<[&str; 2]>) -> Result<Self> {
        let mut client = Client::new(socket)?;
        let (flags, login) = login.map_or((2, Vec::new()), |login| (0xc2, login.map(text).concat()));
        client.send(&packet(0x10, &[&text("MQTT"), &[4, flags, 0, 0], &text(""), &login]))?;
        let code = client.take(0x20)?.pop().context("an empty CONNACK")?;
        ensure!(code == 0, "refused with code {code}");
        Ok(client)
    }

    pub fn send(&mut self, bytes: &[u8]) -> Result<()> {
        Ok(self.0.get_mut().write_all(bytes)?)
    }

    /// Some bytes, whatever packets they are of. The end of the connection is an error.
    pub fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        Some(self.0.read(buffer)?).filter(|count| *count > 0).context("the broker has closed the connection")
    }

    /// The body of the next packet, which must have this first byte.
    pub fn take(&mut self, first: u8) -> Result<Vec<u8>> {
        let mut byte = [0];
        self.read(&mut byte)?;
        ensure!(byte == [first], "a packet begins with {byte:02x?} instead of {first:02x}");
        self.rest()
    }

    /// The body of the packet whose first byte was read.
    pub fn rest(&mut self) -> Result<Vec<u8>> {
        read_body(&mut self.0, usize::MAX)
    }

    /// Subscribes at QoS 1, and waits for the answer.
    pub fn subscribe(mut self, filter: &str) -> Result<Self> {
        self.send(&subscribe(filter))?;
        ensure!(self.take(0x90)? == [0, 1, 1], "'{filter}' is refused");
        Ok(self)
    }

    /// Publishes at QoS 1, and waits for the receipt.
    pub fn publish(&mut self, flags: u8, topic: &str, payload: &[u8]) -> Result<()> {
        self.send(&publish(QOS_1 | flags, 0, topic, payload))?;
        self.take(0x40).map(drop)
    }

    /// Acknowledges the next message, which must have QoS 1 and these flags, and returns it as `topic payload`.
    pub fn message(&mut self, flags: u8) -> Result<String> {
        let body = self.take(0x30 | QOS_1 | flags)?;
        let (length, rest) = body.split_first_chunk().context("no topic")?;
        let (topic, rest) =
            rest.split_at_checked(u16::from_be_bytes(*length).into()).context("half a topic")?;
        let (id, payload) = rest.split_at_checked(2).context("no packet identifier")?;
        self.send(&packet(0x40, &[id]))?;
        Ok(String::from_utf8([topic, b" ", payload].concat())?)
    }
}

/// A client of the broker at port 1883 of a host, as soon as that listens.
pub fn client(host: &Host) -> Result<Client> {
    let socket = eventually(3 * PROMPTLY, || host.on(|| Ok(TcpStream::connect("127.0.0.1:1883")?)))?;
    Client::connect(socket, None)
}

/// Starts a mosquitto that drops nothing, with `more` lines of configuration.
pub fn mosquitto(world: &World, host: &Host, in_flight: usize, more: &str) -> Result<Running> {
    let path = world.scratch.state_dir("mosquitto")?.join("config");
    let usual = "listener 1883\nallow_anonymous true\nlog_dest none\nmax_queued_messages 0";
    fs::write(&path, format!("{usual}\nmax_inflight_messages {in_flight}\n{more}"))?;
    Running::start(host.command("mosquitto").arg("-c").arg(path))
}
