//! Gives an agent's run its directory, socket, SDK, variables and lease.

use std::sync::Arc;

use prism_agent_files::RootLayout;
use prism_agent_host::{RunConfig, SOCKET_NAME};
use prism_driver::{DiskSource, StagedEnv, StagedInstance, Volume};
use prism_lifecycle::SavedInstance;
use prism_spec::{AgentIdentity, ImageRef, InstanceSpec, TASK_DIR};
use prism_types::agent::{DIRECTORY, SOCKET_DIR};

use super::sandbox::AgentSandbox;
use crate::instances::error::OperationError;
use crate::instances::operations::blocking;
use crate::session::WorkerShared;
use crate::staging::program_owner;

pub(crate) const PYTHON_DIR: &str = "/run/prism-python";

/// Adds the variables of an agent's program and commands.
pub fn add_variables(spec: &InstanceSpec, env: &mut StagedEnv) {
    let Some(agent) = &spec.agent else {
        return;
    };
    let values = &mut env.values;
    values.set("PRISM_AGENT", spec.agent_name().unwrap_or_default());
    values.set("PRISM_AGENT_DIR", DIRECTORY);
    values.set("PRISM_AGENT_DB", format!("{DIRECTORY}/agent.db"));
    values.set("PRISM_AGENT_SOCKET", format!("{SOCKET_DIR}/{SOCKET_NAME}"));
    values.set("PRISM_FENCE", agent.fence);
    if let Some(entry) = &agent.entry {
        values.set("PRISM_AGENT_ENTRY", entry);
    }
    env.search_paths.set("PYTHONPATH", PYTHON_DIR);
    let of_original = spec.env.get(AgentIdentity::HASH_SEED_VARIABLE).cloned();
    let seed = of_original.unwrap_or_else(|| AgentIdentity::hash_seed(agent.id).to_string());
    env.defaults.set("PYTHONHASHSEED", seed);
}

/// Waits for the leader for as long as it takes. The secrets must already be staged.
pub(crate) async fn prepare(
    shared: &Arc<WorkerShared>,
    record: &SavedInstance,
    staged: &mut StagedInstance,
) -> Result<(), OperationError> {
    let host = &shared.agents.host;
    let mut config = run_config(shared, record).await?;
    config.root = root_layout(shared, record, staged).await?;
    if record.spec.is_guest()
        && let Some(root) = &config.root
    {
        check_guest_workdir(root)?;
    }
    let upper = config.root.as_ref().map(|root| root.upper.clone());
    host.prepare(config).await?;
    // The host has restored changes to the working directory.
    if upper.is_some_and(|upper| upper.exists()) {
        staged.disk = DiskSource::Existing;
    }
    let paths = host.paths(record.id);
    for (path, at, read_only) in [
        (paths.directory, DIRECTORY, false),
        (paths.socket_dir, SOCKET_DIR, true),
        (paths.python, PYTHON_DIR, true),
    ] {
        staged.volumes.push(Volume {
            path,
            at: at.into(),
            read_only,
        });
    }
    add_variables(&record.spec, &mut staged.env);
    staged.lease = Some(shared.agents.lease.acquire(prism_types::Millis(0)).await);
    Ok(())
}

/// The node sees only a guest's `/work`, which replaces the image's.
fn check_guest_workdir(root: &RootLayout) -> Result<(), OperationError> {
    if root.saves_workdir() && !std::path::Path::new(&root.workdir).starts_with(TASK_DIR) {
        return Err(OperationError::GuestWorkdir(root.workdir.clone()));
    }
    Ok(())
}

async fn root_layout(
    shared: &Arc<WorkerShared>,
    record: &SavedInstance,
    staged: &StagedInstance,
) -> Result<Option<RootLayout>, OperationError> {
    let spec = &record.spec;
    let Some(upper) = shared.drivers.agents(spec)?.upper_layer(record.id) else {
        return Ok(None);
    };
    let (mut lower, mut default_workdir) = (staged.layers.clone(), TASK_DIR);
    if let ImageRef::Named(name) = staged.image.as_ref().unwrap_or(spec.image()).clone() {
        let image = blocking(shared, move |shared| shared.files.image(&name)).await?;
        lower.extend(image?.layers);
        default_workdir = "/";
    }
    Ok(Some(RootLayout {
        upper,
        lower,
        workdir: spec.workdir().unwrap_or(default_workdir).to_owned(),
        mounts: staged
            .volumes
            .iter()
            .map(|volume| volume.at.clone())
            .collect(),
    }))
}

/// Serves a run that an earlier daemon started.
pub(crate) async fn adopt(
    shared: &Arc<WorkerShared>,
    record: &SavedInstance,
) -> Result<(), OperationError> {
    let config = run_config(shared, record).await?;
    Ok(shared.agents.host.adopt(config).await?)
}

async fn run_config(
    shared: &Arc<WorkerShared>,
    record: &SavedInstance,
) -> Result<RunConfig, OperationError> {
    let agent = record.spec.agent.as_ref().ok_or(OperationError::NotAgent)?;
    let spec = record.spec.clone();
    let (owner, users) = blocking(shared, move |shared| {
        (
            program_owner(shared, &spec),
            shared.runtime.user_namespace(),
        )
    })
    .await?;
    Ok(RunConfig {
        agent: agent.id,
        instance: record.id,
        fence: agent.fence,
        idle_after: agent.idle_after,
        sandbox: Arc::new(AgentSandbox::new(shared, record)),
        blobs: crate::blobs::client(shared, record.id),
        owner,
        users,
        root: None,
    })
}
