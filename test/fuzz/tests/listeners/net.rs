//! Sends data to listeners and reads bounded responses.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::ops::AddAssign;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// How long to wait for a response or EOF. Exceeds every server timeout except the one for idle connections.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum number of response bytes to read.
const RESPONSE_BYTES_MAX: u64 = 1 << 20;
/// Number of concurrent streams.
const CONCURRENCY: usize = 24;
/// Number of idle connections per listener.
const IDLE_CONNECTIONS: usize = 20;

/// The number of cases run, and their failure messages.
#[derive(Debug, Default)]
pub struct Tally {
    pub cases: usize,
    pub failures: Vec<String>,
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.cases += other.cases;
        self.failures.extend(other.failures);
    }
}

pub fn runtime() -> Runtime {
    let built = Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build();
    built.expect("threads can be had")
}

/// Opens connections that send nothing.
pub async fn open_idle(to: &[SocketAddr]) -> Vec<TcpStream> {
    let mut all = Vec::new();
    for address in to {
        for _ in 0..IDLE_CONNECTIONS {
            all.push(TcpStream::connect(address).await.expect("it listens"));
        }
    }
    all
}

/// Runs cases with bounded concurrency and collects their failures.
pub async fn run_cases<C, F>(cases: Vec<C>, run_case: impl Fn(C) -> F) -> Tally
where
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    let mut tally = Tally::default();
    let mut in_flight = JoinSet::new();
    for case in cases {
        if in_flight.len() >= CONCURRENCY {
            record(&mut tally, in_flight.join_next().await);
        }
        in_flight.spawn(run_case(case));
    }
    while let Some(done) = in_flight.join_next().await {
        record(&mut tally, Some(done));
    }
    tally
}

fn record(tally: &mut Tally, done: Option<Result<Result<(), String>, tokio::task::JoinError>>) {
    tally.cases += 1;
    match done {
        Some(Ok(Ok(()))) | None => {}
        Some(Ok(Err(error))) => tally.failures.push(error),
        Some(Err(error)) => tally.failures.push(format!("a case panicked: {error}")),
    }
}

/// Sends `bytes`, shuts down the write side and reads until EOF. A broken connection counts as EOF;
/// a timeout is an error.
pub async fn exchange<S>(mut stream: S, bytes: &[u8]) -> Result<Vec<u8>, String>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut response = Vec::new();
    let transfer = async {
        // The server may close the connection at any time.
        let sent = stream.write_all(bytes).await;
        if sent.is_ok() {
            let _ = stream.flush().await;
            let _ = stream.shutdown().await;
        }
        let _ = (&mut stream)
            .take(RESPONSE_BYTES_MAX)
            .read_to_end(&mut response)
            .await;
    };
    match timeout(EXCHANGE_TIMEOUT, transfer).await {
        Ok(()) => Ok(response),
        Err(_) => Err(format!(
            "no end within {EXCHANGE_TIMEOUT:?}, {} bytes sent",
            bytes.len()
        )),
    }
}

/// Runs [`exchange`] on a new TCP connection.
pub async fn send_tcp(to: SocketAddr, bytes: Vec<u8>) -> Result<Vec<u8>, String> {
    let stream = TcpStream::connect(to).await;
    let stream = stream.map_err(|error| format!("it does not listen any more: {error}"))?;
    exchange(stream, &bytes).await
}

/// Opens a TLS connection that offers one ALPN protocol, or none if `protocol` is empty.
pub async fn connect_tls(
    to: SocketAddr,
    config: &ClientConfig,
    protocol: &[u8],
) -> io::Result<TlsStream<TcpStream>> {
    let mut config = config.clone();
    config.alpn_protocols = match protocol {
        b"" => Vec::new(),
        protocol => vec![protocol.to_vec()],
    };
    let stream = TcpStream::connect(to).await?;
    let connector = TlsConnector::from(Arc::new(config));
    connector.connect(ServerName::from(to.ip()), stream).await
}

/// Encodes a TLS ClientHello.
pub fn client_hello(config: &ClientConfig, protocol: &[u8]) -> Vec<u8> {
    let mut config = config.clone();
    config.alpn_protocols = vec![protocol.to_vec()];
    let name = ServerName::from(std::net::IpAddr::from([127, 0, 0, 1]));
    let mut client = rustls::ClientConnection::new(Arc::new(config), name).expect("a client");
    let mut bytes = Vec::new();
    client.write_tls(&mut bytes).expect("memory takes it");
    bytes
}

/// Prefixes a message with its length.
pub fn length_prefixed(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).expect("it is short");
    [&length.to_le_bytes()[..], message].concat()
}
