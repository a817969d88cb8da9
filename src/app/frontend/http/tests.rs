//! Clients of all kinds connect to a server on loopback.

use std::{
    io::{Read, Write},
    net::TcpStream as Socket,
    thread,
    time::Duration,
};

use super::*;

/// Starts a server in a thread of its own, which ends with the test: it responds to `/` with "hello", upgrades `/echo`,
/// takes its time for `/soon`, and never responds to `/slow`. Returns its address.
fn server() -> SocketAddr {
    let server = HttpServer::bind(([127, 0, 0, 1], 0).into()).expect("binds");
    let addr = server.local_addr().expect("bound");
    thread::spawn(move || {
        let executor = Arc::new(Executor::new());
        let spawner = executor.clone();
        let handler = move |request: Request| {
            let spawner = spawner.clone();
            async move {
                match request.path() {
                    "/echo" => {
                        let echo = move |mut stream: Async<TcpStream>, early: Vec<u8>| {
                            let task = async move {
                                let mut bytes = [0; 64];
                                let mut length = early.len();
                                bytes[..length].copy_from_slice(&early);
                                while length > 0 && stream.write_all(&bytes[..length]).await.is_ok() {
                                    length = stream.read(&mut bytes).await.unwrap_or(0);
                                }
                            };
                            spawner.spawn(task).detach();
                        };
                        Outcome::Upgrade(Response::text(101, "").with("upgrade", "echo"), Box::new(echo))
                    }
                    "/slow" => future::pending().await,
                    "/soon" => {
                        Delay::new(Duration::from_millis(500)).await;
                        Outcome::Response(Response::text(200, "hello"))
                    }
                    _ => Outcome::Response(Response::text(200, "hello")),
                }
            }
        };
        future::block_on(executor.run(server.run(executor.clone(), handler)));
    });
    addr
}

fn connect(addr: SocketAddr) -> Socket {
    let socket = Socket::connect(addr).expect("connects");
    socket.set_read_timeout(Some(Duration::from_secs(40))).expect("a time-out");
    socket
}

/// The whole response to these bytes, until the connection is closed or reset.
fn exchange(addr: SocketAddr, bytes: &[u8]) -> String {
    let mut socket = connect(addr);
    let mut response = Vec::new();
    // The server may have closed the connection already, as the test expects.
    let _ = socket.write_all(bytes);
    let _ = socket.read_to_end(&mut response);
    String::from_utf8_lossy(&response).into_owned()
}

#[track_caller]
fn assert_serves(addr: SocketAddr) {
    let response = exchange(addr, b"GET / HTTP/1.1\r\nConnection: close\r\n\r\n");
    assert!(response.starts_with("HTTP/1.1 200 OK\r\n") && response.ends_with("\r\n\r\nhello"), "{response}");
}

#[test]
fn several_requests_go_over_one_connection() {
    let response = exchange(
        server(),
        b"GET / HTTP/1.1\r\n\r\nHEAD / HTTP/1.1\r\n\r\nGET / HTTP/1.0\r\n\r\nGET / HTTP/1.1\r\n\r\n",
    );
    assert_eq!(
        (response.matches("HTTP/1.1 200").count(), response.matches("hello").count()),
        (3, 2),
        "{response}"
    );
}

#[test]
fn garbage_is_refused_and_the_server_goes_on() {
    let addr = server();
    for bytes in [&b"\x16\x03\x01\x02\x00\x01"[..], b"\n\n\n\0\n", b"GET / HTTP/9\r\n\r\n", &[0xff; 5000]] {
        let response = exchange(addr, bytes);
        assert!(response.starts_with("HTTP/1.1 400 "), "{bytes:?}: {response}");
        assert_serves(addr);
    }
}

#[test]
fn a_head_without_end_is_refused() {
    let addr = server();
    let response =
        exchange(addr, &[b"GET / HTTP/1.1\r\nx: ", &vec![b'a'; limits::HTTP_HEAD_BYTES][..]].concat());
    assert!(response.starts_with("HTTP/1.1 431 "), "{response}");
    let response =
        exchange(addr, &[b"GET / HTTP/1.1\r\n", &b"x: y\r\n".repeat(limits::HTTP_HEADERS + 1)[..]].concat());
    assert!(response.starts_with("HTTP/1.1 431 "), "{response}");
    assert_serves(addr);
}

#[test]
fn a_slow_request_times_out() {
    let addr = server();
    let mut socket = connect(addr);
    socket.write_all(b"GET / HT").expect("written");
    assert_serves(addr);
    let mut response = String::new();
    socket.read_to_string(&mut response).expect("its end");
    assert!(response.starts_with("HTTP/1.1 408 "), "{response}");
}

#[test]
fn a_thousand_connections_do_not_lock_out_others() {
    let addr = server();
    let mut sockets: Vec<Socket> = Vec::new();
    for n in 0..1000 {
        let mut socket = connect(addr);
        let beginning: &[u8] = [&b""[..], b"GET /slow HTTP/1.1\r\n\r\n", b"GET / HTTP/1.1\r\nx:"][n % 3];
        // The server may have closed it for a later one.
        let _ = socket.write_all(beginning);
        sockets.push(socket);
        // A process may have 1,024 open files, and the server needs some of them.
        if sockets.len() > 400 {
            sockets.remove(0);
        }
    }
    assert_serves(addr);
    let is_open = |socket: &mut Socket| {
        socket.set_nonblocking(true).expect("a flag");
        matches!(socket.read(&mut [0]), Err(e) if e.kind() == io::ErrorKind::WouldBlock)
    };
    let open = sockets.iter_mut().filter_map(|socket| is_open(socket).then_some(())).count();
    assert!(open <= limits::HTTP_CONNECTIONS, "{open} are open");
}

#[test]
fn a_request_is_answered_although_silent_clients_come_after_it() {
    let addr = server();
    let mut socket = connect(addr);
    socket.write_all(b"GET /soon HTTP/1.1\r\nConnection: close\r\n\r\n").expect("written");
    // The server accepts connections in their order, and reads this request before it accepts so many.
    let silent: Vec<Socket> = (0..2 * limits::HTTP_CONNECTIONS).map(|_| connect(addr)).collect();
    let mut response = String::new();
    socket.read_to_string(&mut response).expect("a response");
    assert!(response.ends_with("hello"), "{response}");
    drop(silent);
}

#[test]
fn a_connection_can_be_upgraded() {
    let addr = server();
    let mut socket = connect(addr);
    socket.write_all(b"GET /echo HTTP/1.1\r\n\r\nearly").expect("written");
    let mut response = Vec::new();
    while !response.ends_with(b"\r\n\r\nearly") {
        let mut byte = [0];
        socket.read_exact(&mut byte).expect("a byte");
        response.push(byte[0]);
    }
    let head = String::from_utf8(response).expect("text");
    assert!(head.starts_with("HTTP/1.1 101 ") && head.contains("upgrade: echo"), "{head}");
    assert!(!head.contains("content-length"), "{head}");
    socket.write_all(b"late").expect("written");
    let mut response = [0; 4];
    socket.read_exact(&mut response).expect("an echo");
    assert_eq!(&response, b"late");
}
