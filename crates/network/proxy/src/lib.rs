//! The service proxy: one process per node that carries published ports, routes and traffic between
//! workloads. It outlives the daemon, which controls it through [`ProxyClient`].

#![forbid(unsafe_code)]

mod buffer;
mod client;
mod files;
mod framing;
mod http;
mod limits;
mod listeners;
mod members;
mod process;
mod protocol;
mod remote;
mod save_signal;
mod sockets;
mod tcp;
#[cfg(test)]
mod tests;
mod threads;
mod udp;
mod upstream;
mod visitors;

pub use client::{ProxyClient, saved_table, shutdown, shutdown_blocking};
pub use http::page::request_page;
pub use prism_tunnel::TunnelCredentials;
pub use process::{ProxyLauncher, maybe_proxy};
pub use protocol::{MemberRegistration, ProxyError, ProxySettings};

/// Runs file and netlink operations away from the threads that carry traffic.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> std::io::Result<T> {
    tokio::task::spawn_blocking(work).await?
}
