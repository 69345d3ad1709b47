//! `workload rm`: delete a workload and wait until it is gone.

use std::time::Instant;

use prism_api::{Op, WorkloadView};
use prism_client::RawRequest;

use super::wait::{WaitArgs, find, pause};
use crate::exit::Failure;
use crate::output::CliOutput;
use crate::server::{Server, typed};

pub(super) async fn run(
    name: &str,
    wait: WaitArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let view: WorkloadView = typed(
        &server
            .ask(RawRequest::new(Op::WorkloadDelete).at(name))
            .await?,
    )?;
    if wait.detach {
        out.note(&format!("workload {name} is being removed"));
        return Ok(());
    }
    let since = Instant::now();
    let gone = async {
        while find(view.id, server).await?.is_some() {
            pause(since).await;
        }
        Ok::<(), Failure>(())
    };
    wait.within_limit(
        name,
        "will be removed once its instances have stopped",
        gone,
    )
    .await?;
    out.note(&format!("removed workload {name}"));
    Ok(())
}
