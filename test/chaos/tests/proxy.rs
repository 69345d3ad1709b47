//! Tests the proxy in front of the bucket, with a server that echoes each request.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};

use prism_chaos::bucket::{BucketFailure, FaultyProxy};
use prism_e2e::{TIMEOUT, until};

const REQUEST: &str = "GET / HTTP/1.1\r\n\r\n";

fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it is bound");
    (listener, address)
}

fn start() -> (FaultyProxy, SocketAddr) {
    let ((server, upstream), (listener, address)) = (listen(), listen());
    std::thread::spawn(move || {
        for stream in server.incoming().flatten() {
            std::thread::spawn(move || io::copy(&mut &stream, &mut &stream));
        }
    });
    (FaultyProxy::start(listener, upstream), address)
}

fn connect(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).expect("the proxy listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("it is open");
    stream
}

/// Returns the start of the response, which is empty if the proxy has closed the connection.
fn send(mut stream: &TcpStream) -> String {
    stream.write_all(REQUEST.as_bytes()).expect("it is open");
    let mut response = String::new();
    let read = stream
        .take(REQUEST.len() as u64)
        .read_to_string(&mut response);
    read.expect("the proxy responds or closes the connection");
    response
}

#[test]
fn a_failure_begins_after_the_spared_requests_on_an_open_connection() {
    let (proxy, address) = start();
    let stream = connect(address);
    assert_eq!(send(&stream), REQUEST);
    proxy.fail(BucketFailure::Status(503), 1);
    assert_eq!(send(&stream), REQUEST);
    assert!(send(&stream).starts_with("HTTP/1.1 503 "));
    assert_eq!(proxy.failed_requests(), 1);
}

#[test]
fn requests_are_forwarded_again_after_a_disconnection() {
    let (proxy, address) = start();
    proxy.fail(BucketFailure::Disconnect, 0);
    assert_eq!(send(&connect(address)), "");
    proxy.recover();
    assert_eq!(send(&connect(address)), REQUEST);
}

#[test]
fn a_hung_request_gets_no_response_after_the_recovery() {
    let (proxy, address) = start();
    proxy.fail(BucketFailure::Hang, 0);
    let mut stream = connect(address);
    stream.write_all(REQUEST.as_bytes()).unwrap();
    until("the request to arrive", || {
        (proxy.failed_requests() == 1).then_some(())
    });
    proxy.recover();
    stream.write_all(REQUEST.as_bytes()).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    assert_eq!(io::read_to_string(stream).unwrap(), "");
}
