//! Handles Ctrl-C in a local run by draining the node, so that tasks get their grace period to save work and
//! are the first to resume.

use std::time::Duration;

use prism_api::{DrainBody, NodeView, routes};

use super::passthrough::PrintPosition;
use crate::exit::Failure;
use crate::output::CliOutput;
use crate::server::Server;

const LOOK: Duration = Duration::from_millis(20);
/// How long a reader that stands still may hold up the end.
const PRINT: Duration = Duration::from_secs(2);
/// Looks after which people are told what is waited for.
const TOLD_AFTER: u32 = 50;

async fn nodes(server: &Server) -> Result<Vec<NodeView>, Failure> {
    Ok(server.call(routes::NodeList).await?.items)
}

/// Ends what runs, and waits until it is over, which its grace bounds. Where the node cannot do so, as on a full disk, they end with it.
pub async fn end_tasks(server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let drained = async {
        for node in nodes(server).await? {
            let body = DrainBody {
                deadline: Some("0".to_owned()),
            };
            let ask = routes::NodeDrain.at(node.name).json(&body);
            server
                .request(ask.extra_timeout(Duration::from_secs(3)))
                .await?;
        }
        let has_work = |node: &NodeView| {
            node.drain
                .as_ref()
                .is_some_and(|drain| drain.phase != "done")
        };
        let mut looks = 0;
        while nodes(server).await?.iter().any(has_work) {
            looks += 1;
            if looks == TOLD_AFTER {
                out.note("completed work is saved; waiting for tasks to shut down; press Ctrl-C again to kill them now");
            }
            tokio::time::sleep(LOOK).await;
        }
        Ok::<(), Failure>(())
    };
    if let Err(e) = drained.await {
        out.detail(e.message());
    }
    Ok(())
}

/// The same, and prints what a command has said meanwhile.
pub async fn end_and_print(
    server: &Server,
    rest: &PrintPosition,
    out: &CliOutput,
) -> Result<(), Failure> {
    end_tasks(server, out).await?;
    let _job_logs_has_it = tokio::time::timeout(PRINT, rest.print(server, out)).await;
    Ok(())
}

/// Lets a node that was drained so take work again.
///
/// # Errors
/// What it says.
pub async fn take_work(server: &Server) -> Result<(), Failure> {
    for node in nodes(server)
        .await?
        .into_iter()
        .filter(|node| node.drain.is_some())
    {
        server.request(routes::NodeUncordon.at(node.name)).await?;
    }
    Ok(())
}
