//! Handler for `POST /jobs/{id}/update` and `POST /sweeps/{id}/update`.

use std::time::Duration;

use futures::future::try_join_all;
use prism_protocol::rpc;
use prism_state::{Command, DataFormat, JobCommand, JobUpdate, State};
use prism_types::{JobId, Millis, Name, NodeId, Reason};

use super::retry::scheduling_limits;
use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;

const NODE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn command(app: &App, request: &ApiRequest, id: JobId) -> ApiResult<Command> {
    let to = scheduling_limits(request)?;
    if to == JobUpdate::default() {
        let why = "nothing to update; set at least one of concurrency, timeout and priority";
        return Err(ApiError::invalid(why));
    }
    if let Some(limit) = to.timeout {
        let nodes = app.control.read(|s| affected_nodes(s, id, limit)).await;
        try_join_all(nodes.iter().map(|(id, name)| check_node(app, *id, name))).await?;
    }
    Ok(Command::Job(JobCommand::Update { id, to }))
}

/// The nodes whose tasks get another time limit. The state machine refuses those that are too old to ask.
fn affected_nodes(state: &State, id: JobId, limit: Option<Millis>) -> Vec<(NodeId, Name)> {
    let job = state.job(id).filter(|job| job.spec().timeout != limit);
    let nodes = job.into_iter().flat_map(|job| job.nodes());
    nodes
        .filter_map(|no| Some(state.node_by_no(no)?.record()))
        .filter(|node| state.node_supports(node.id, DataFormat::Turns))
        .map(|node| (node.id, node.name.clone()))
        .collect()
}

/// A supervisor outlives an upgrade of its node while it has work, so only the node knows its version.
async fn check_node(app: &App, id: NodeId, name: &Name) -> ApiResult<()> {
    let answer = async {
        let node = app.control.node(id)?;
        let call = node.call(rpc::CanChangeTimeLimits {});
        tokio::time::timeout(NODE_TIMEOUT, call).await.ok()?.ok()
    };
    let problem = match answer.await {
        Some(true) => return Ok(()),
        Some(false) => {
            "they run under a supervisor from before its upgrade, which cannot change their time limit"
        }
        None => {
            "it does not respond, so it cannot change their time limit; try again when it is connected"
        }
    };
    let message = format!("nothing was changed: node {name} has tasks of this job, and {problem}");
    Err(ApiError::new(Reason::WrongState, message))
}
