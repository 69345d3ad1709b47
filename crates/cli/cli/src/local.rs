//! Connects `prism-local-runs` to the CLI: cache commands, secrets and messages.

use prism_api::routes;
use prism_local_runs::backend;
use prism_local_runs::cache::cache_dir;
use prism_local_runs::secrets::Secrets;
use prism_spec::JobSpec;

use crate::dirs;
use crate::exit::{CliResult, Failure};
use crate::output::CliOutput;
use crate::server::Server;

/// Runs `work` against a temporary embedded node that uses the local cache.
///
/// # Errors
/// Fails if the node cannot start or `work` fails.
pub async fn with_node(out: &CliOutput, work: impl AsyncFnOnce(&Server) -> CliResult) -> CliResult {
    let cache = cache_dir().ok_or_else(|| crate::settings::no_server(None))?;
    let data = cache.join(format!("node-{}", std::process::id()));
    dirs::create_private(&data)
        .map_err(|e| Failure::file(format!("cannot create {}: {e}", data.display())))?;
    let node =
        crate::verb::run::embedded::start((data.clone(), 0), backend::capacity(&cache), &[], out)
            .await?;
    let result = crate::verb::job::interruptible(work(&node.server(out)?)).await;
    node.local.stop().await;
    // The directory has no data worth keeping.
    let _ = std::fs::remove_dir_all(data);
    Ok(result?.unwrap_or(crate::exit::Exit::Interrupted))
}

/// Gives an embedded node the namespace and the secrets that a job names.
pub async fn prepare_node(server: &Server, spec: &JobSpec) -> Result<(), Failure> {
    if spec.namespace.as_str() != "default" {
        let create = routes::NamespacePut.at(spec.namespace.as_str());
        server.request(create).await?;
    }
    for name in spec.attached.secrets.iter().map(|secret| &secret.name) {
        send_secret(server, name, &spec.namespace).await?;
    }
    Ok(())
}

/// Gives an embedded node one local secret.
pub async fn send_secret(
    server: &Server,
    name: &str,
    namespace: &prism_types::Name,
) -> Result<(), Failure> {
    let value = Secrets::for_current_user()
        .ok()
        .and_then(|all| all.get(name));
    let value = value.ok_or_else(|| {
        Failure::invalid(format!("secrets: {name} is not set for local runs"))
            .next(format!("prismctl secret set {name} --local"))
    })?;
    server
        .request(
            routes::SecretSet
                .at(name)
                .query("namespace", namespace)
                .bytes(value),
        )
        .await?;
    Ok(())
}

impl prism_local_runs::RunObserver for CliOutput {
    fn note(&self, message: &str) {
        CliOutput::note(self, message);
    }

    fn sweep_not_reused(&self, submission: &prism_spec::Submission, project_changed: bool) {
        crate::project::version::note_newest(submission, project_changed);
    }
}
