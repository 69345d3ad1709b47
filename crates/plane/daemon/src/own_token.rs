//! Persists the server's administrator token so that waiting clients can continue after a restart.

use std::fs;
use std::path::Path;
use std::time::Duration;

use prism_cluster::ClusterListener;
use prism_control::Control;
use prism_fs::AtomicWrite;
use prism_gateway::read_token;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const FILE: &str = "token";
/// How long the leader may take to answer.
const PATIENCE: Duration = Duration::from_secs(10);

/// The one of the start before.
pub(crate) fn kept(data: &Path) -> Option<String> {
    let text = fs::read_to_string(data.join(FILE)).ok()?;
    read_token(text.trim_end()).map(|_| text.trim_end().to_owned())
}

/// Whether the leader in this process takes it.
pub(crate) async fn is_good_here(text: &str, control: &Control) -> bool {
    let Some((id, hash)) = read_token(text) else {
        return false;
    };
    control
        .read(|s| s.token(id).is_some_and(|t| t.hash == hash))
        .await
}

/// Whether the leader on another server takes it, if that says so. It is tried on the API, which a leader of any version answers.
pub(crate) async fn is_good_there(
    text: &str,
    listener: &ClusterListener,
    leader: &str,
) -> Option<bool> {
    let asked = async {
        let mut stream = listener.dial_api(leader).await.ok()?.stream;
        let request = format!(
            "GET /api/v1/tokens?limit=1 HTTP/1.1\r\nhost: leader\r\nauthorization: Bearer {text}\r\nconnection: close\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).await.ok()?;
        stream.flush().await.ok()?;
        let mut status = [0; 12];
        stream.read_exact(&mut status).await.ok()?;
        match &status {
            b"HTTP/1.1 200" => Some(true),
            b"HTTP/1.1 401" => Some(false),
            _ => None,
        }
    };
    tokio::time::timeout(PATIENCE, asked).await.ok()?
}

/// Keeps one. Without it the next start makes another.
pub(crate) fn keep(data: &Path, text: &str) {
    if let Err(why) = AtomicWrite::new(&data.join(FILE))
        .via_extension("tmp")
        .write(text.as_bytes())
    {
        tracing::warn!(%why, "cannot save this server's administrator token; waiting commands that use it will fail at the next restart");
    }
}
