//! Announces a ready server: prints the startup banner, notifies systemd and saves a `prismctl` context,
//! which is updated whenever the credentials change.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::PathBuf;

use prism_cli::context::{self, Context, ContextError};
use prism_daemon::{Credentials, Node, WorkerNode};
use prism_types::Name;
use tokio::sync::watch;

use crate::caveats::caveats;
use crate::settings::{Mode, Settings};
use crate::{notify, output, startup_memory};

/// The API URL for clients on this machine.
fn local_url(node: &Node) -> String {
    let (ip, port) = (node.api.ip(), node.api.port());
    let scheme = if node.tls { "https" } else { "http" };
    let local_ip = match ip {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        // With IPv6 disabled, binding `[::]` still succeeds, but only IPv4 reaches it.
        IpAddr::V6(ip) if ip.is_unspecified() => match UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)) {
            Ok(_) => Ipv6Addr::LOCALHOST.into(),
            Err(_) => Ipv4Addr::LOCALHOST.into(),
        },
        ip => ip,
    };
    format!("{scheme}://{}", SocketAddr::new(local_ip, port))
}

fn context_of(api: &str, credentials: &Credentials) -> Context {
    Context {
        api: api.to_owned(),
        token: Some(credentials.token.clone()),
        pin: credentials.pin.map(|pin| hex::encode(pin.0)),
        ..Context::default()
    }
}

/// Waits until the server is ready, then announces it. For a development node, returns the previous
/// context to restore on exit. Failing to save a context is fatal only for that node.
pub(crate) async fn server(settings: &Settings, node: &Node) -> Result<Option<Name>, ContextError> {
    node.ready().await;
    let api = local_url(node);
    let mut credentials = node.credentials.clone();
    let own = context_of(&api, &credentials.borrow_and_update());
    let add_command = context::save_add_command(&settings.data_dir, &node.name, &own);
    let (saved, previous) = match settings.mode {
        Mode::Dev => {
            let (path, name, previous) = context::save_dev(own.clone())?;
            (Ok((path, name, true)), previous)
        }
        _ => {
            let name = settings.name.as_ref();
            let chosen = prism_cli::context_merge::merged(name, own.clone()).await;
            (
                context::save_started(name, chosen, !notify::is_service()),
                None,
            )
        }
    };
    let saved = saved.map_err(|e| e.to_string()).and_then(|saved| {
        context::mark_saved(&saved.0);
        // The service cannot access the home directory, where the user's `prismctl` looks for contexts.
        match notify::is_service() && prism_cli::dirs::is_temporary(&saved.0) {
            true => Err("this service has no writable home directory".to_owned()),
            false => Ok(saved),
        }
    });
    let flag = match &saved {
        Ok((_, name, false)) => format!(" --context {name}"),
        _ => String::new(),
    };
    let context = match saved {
        Ok((path, name, true)) => format!(
            "{name} (in {}): now the current prismctl context",
            path.display()
        ),
        Ok((path, name, false)) => format!(
            "{name} (in {}): use it with: prismctl --context {name}",
            path.display()
        ),
        Err(why) => {
            tracing::warn!("cannot save a prismctl context for this server: {why}");
            format!("none; to create one, run: {add_command}")
        }
    };
    tokio::spawn(sync_credentials(
        own,
        credentials,
        settings.data_dir.clone(),
        node.name.clone(),
    ));
    notify::ready();
    startup_memory::release_soon();
    let (data, footer) = (
        settings.data_dir.display(),
        caveats(settings, node.unsandboxed_tasks()),
    );
    let members = node.serf.as_ref().map_or_else(String::new, |address| {
        format!("\n  members  come to {address}; to add a node, run: prismctl server join-token")
    });
    let grpc = node.grpc.map_or_else(String::new, |address| {
        format!("\n  grpc     {address} (get a certificate: prismctl{flag} ca issue NAME)")
    });
    output::print_banner(&format!(
        "prismd is ready: {api}\n  data     {data}\n  context  {context}{members}{grpc}\n  browse   prismctl{flag} open (logs you in to the dashboard)\n  try      prismctl{flag} info\n  {footer}"
    ));
    Ok(previous)
}

/// Announces a worker that has joined its cluster.
pub(crate) fn worker(settings: &Settings, node: &WorkerNode) {
    prism_telemetry::trace::set_node_name(node.name.as_str());
    notify::ready();
    startup_memory::release_soon();
    let (name, cluster, data) = (&node.name, node.cluster, settings.data_dir.display());
    let grpc = node.grpc.map_or_else(String::new, |address| {
        format!("\n  grpc     {address} (TLS name {}.node.prism)", node.id)
    });
    output::print_banner(&format!(
        "prismd is ready: worker {name} of cluster {cluster}\n  data     {data}{grpc}\n  {}",
        caveats(settings, node.unsandboxed_tasks())
    ));
}

async fn sync_credentials(
    mut old: Context,
    mut credentials: watch::Receiver<Credentials>,
    data: PathBuf,
    name: Name,
) {
    while credentials.changed().await.is_ok() {
        let new = context_of(&old.api, &credentials.borrow_and_update());
        context::save_add_command(&data, &name, &new);
        if let Err(why) = context::update_credentials(&old, &new) {
            tracing::warn!(%why, pin = new.pin, "cannot save the new certificate pin or token in the local prismctl context");
        }
        old = new;
    }
}
