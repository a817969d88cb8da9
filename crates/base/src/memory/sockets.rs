//! Keeps the kernel's buffers small for the sockets of forwarded ports and MQTT clients. Their other ends are
//! nearby, so small buffers suffice. The sockets of peers are bounded by their streams' windows instead.

use std::time::Instant;

use socket2::Socket;

use super::{Pressure, limits};

/// Limits the buffers of a TCP socket if the memory budget is small. Call this before the socket connects or
/// listens. Accepted sockets inherit the sizes.
pub fn bound(socket: &Socket) {
    let Some(usage) = super::usage(Instant::now()).filter(|usage| usage.budget < limits::AMPLE_BYTES) else {
        return;
    };
    let bytes =
        if usage.pressure() == Pressure::None { limits::SOCKET_BYTES } else { limits::SOCKET_LEAST_BYTES };
    // A kernel that refuses these only buffers more, and the measurement shows that.
    let _ = socket.set_tcp_mss(limits::SEGMENT_BYTES);
    let _ = socket.set_recv_buffer_size(bytes);
    let _ = socket.set_tcp_notsent_lowat(limits::SOCKET_LEAST_BYTES as u32);
}
