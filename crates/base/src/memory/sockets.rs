//! Keeps the kernel's buffers small for the sockets of forwarded ports and MQTT clients. Their other ends are
//! nearby, so small buffers suffice. The sockets of peers are bounded by their streams' windows instead.

use std::time::Instant;

use socket2::Socket;

use super::{Pressure, limits};

/// Receive buffer of a local client's socket if the memory budget is small. It allows 250 Mbit/s at a
/// round-trip time of 1 ms.
const SOCKET_BYTES: usize = 32 * 1024;

/// Receive buffer of such a socket under memory pressure. It is also the limit of unsent data, with or
/// without pressure.
const SOCKET_LEAST_BYTES: usize = 8 * 1024;

/// TCP segment size of such a socket, as on Ethernet. The loopback interface has segments of 64 KiB. Not one
/// of those would fit into the receive buffer, and the kernel would give the other end a buffer for twenty
/// such segments.
const SEGMENT_BYTES: u32 = 1460;

/// Limits the buffers of a TCP socket if the memory budget is small. Call this before the socket connects or
/// listens. Accepted sockets inherit the sizes.
pub fn bound(socket: &Socket) {
    let Some(usage) = super::usage(Instant::now()).filter(|usage| usage.budget < limits::AMPLE_BYTES) else {
        return;
    };
    let bytes = if usage.pressure() == Pressure::None { SOCKET_BYTES } else { SOCKET_LEAST_BYTES };
    // Errors are ignored: the kernel then only buffers more, which counts in the measured memory usage.
    let _ = socket.set_tcp_mss(SEGMENT_BYTES);
    let _ = socket.set_recv_buffer_size(bytes);
    let _ = socket.set_tcp_notsent_lowat(SOCKET_LEAST_BYTES as u32);
}
