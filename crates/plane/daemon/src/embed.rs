//! An in-process node, used by `prismctl run` when there is no server.

use std::path::PathBuf;

use prism_runtime::RuntimeError;
use prism_sandbox::FileOp;
use prism_store::BoxFuture;
use prism_types::Resources;
use prism_worker::PlainInstead;

use crate::node::standalone;
use crate::{Node, NodeConfig, NodeError};

/// Settings of an embedded node.
#[derive(Clone, Debug)]
pub struct EmbedConfig {
    /// Its directory.
    pub data_dir: PathBuf,
    /// What of this machine it may count on.
    pub capacity: Resources,
    /// The port of its API; 0 for any that is free.
    pub port: u16,
    /// What it shares with the nodes of other runs.
    pub cache_dir: PathBuf,
    /// Its registries.
    pub offers: prism_worker::OfferConfig,
    /// Its microVM driver.
    pub guests: crate::GuestSettings,
}

/// An embedded node that runs.
#[derive(Debug)]
pub struct EmbeddedNode {
    /// Where its API is, such as `http://127.0.0.1:40123`.
    pub api_url: String,
    /// A token for it.
    pub token: String,
    /// Which of its tasks run as plain processes, because no sandbox can be made for them.
    pub plain: PlainInstead,
    granted: tokio::sync::watch::Sender<Option<Resources>>,
    node: Node,
}

/// Starts an embedded node on loopback.
///
/// # Errors
/// As [`crate::start`].
pub fn embed(config: EmbedConfig) -> BoxFuture<'static, Result<EmbeddedNode, NodeError>> {
    Box::pin(async move {
        let mut settings = NodeConfig::new(config.data_dir.clone());
        settings.api.set_port(config.port);
        settings.plain_instead = true;
        settings.cache_dir = Some(config.cache_dir);
        settings.offers = config.offers;
        settings.guests = config.guests;
        // A resumed run may have tasks that need microVMs.
        settings.guests.microvm |= config.data_dir.join(crate::guests::MICROVM_DIR).exists();
        settings.is_brief = true;
        settings.allow_plain = true;
        // Whoever runs a file of their own on their own machine decides what it is busy with.
        settings.pressure_threshold = 1.0;
        settings.pressure_disk = 1.0;
        settings.capacity = Some(config.capacity);
        let granted = settings.granted.clone();
        let node = standalone::start(&settings).await?;
        node.ready().await;
        if config.capacity == Resources::default() {
            node.reported().await;
        }
        let asked = prism_spawn::blocking(move || (node.lacking(), node));
        let (plain, node) = asked.await.expect("asking the runtime does not panic");
        Ok(EmbeddedNode {
            api_url: format!("http://{}", node.api),
            token: node.token(),
            plain,
            granted,
            node,
        })
    })
}

impl EmbeddedNode {
    /// Gives it more of the machine, within a heartbeat.
    pub fn grant(&self, capacity: Resources) {
        self.granted.send_replace(Some(capacity));
    }

    /// Ends it in order and leaves nothing running; what was not finished goes on at the next start.
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        self.node.stop()
    }
}

/// What a node with this directory could not end since this was last asked, a line for each task.
pub fn take_survivors(data: &std::path::Path) -> String {
    prism_sandbox::take_survivors(&data.join("supervisor"))
}

/// Removes the files of the tasks of a node that has ended with all its work over. Answers, for people, what this account may not remove.
pub fn remove_scratch(data: &std::path::Path) -> Option<String> {
    let scratch = data.join("worker/scratch");
    let _nothing_to_do_if_empty = std::fs::read_dir(&scratch).ok()?.next()?;
    match FileOp::Discard(scratch).run() {
        Err(RuntimeError::Unsupported(why)) => Some(why),
        _ => None,
    }
}

/// Whether what a node with this directory began still runs, though the node may be gone.
pub fn still_runs(data: &std::path::Path) -> bool {
    prism_sandbox::still_runs(&data.join("supervisor"))
}
