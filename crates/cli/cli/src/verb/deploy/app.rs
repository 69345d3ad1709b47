//! Deploys an app from a directory or repository, or changes only its settings.

use prism_api::{AppBody, GitRepository, WorkloadView};
use prism_app::{AppDefinition, BuildSettings, SettingsPatch};
use prism_spec::AppSettings;
use prism_types::Name;

use super::DeployArgs;
use super::change::{AppUpdate, check_support, version_for};
use super::source::SourceBuild;
use super::target::{DeployTarget, repository_url};
use crate::exit::{CliResult, Exit, Failure};
use crate::output::CliOutput;
use crate::server::Server;
use crate::verb::{model, workload};

fn patch(current: &AppSettings, args: &DeployArgs) -> Result<AppSettings, Failure> {
    let mut patch = SettingsPatch::new(current);
    args.settings.add_to(&mut patch)?;
    args.build.add_to(&mut patch);
    Ok(patch.finish())
}

/// The flags' patch on top of the directory's file.
fn patch_over_file(target: &DeployTarget, args: &DeployArgs) -> Result<AppSettings, Failure> {
    patch(&target.settings(&AppSettings::default()), args)
}

fn prepare(
    target: &DeployTarget,
    args: &DeployArgs,
) -> Result<(AppSettings, SourceBuild), Failure> {
    let settings = target.settings(&patch_over_file(target, args)?);
    let build = BuildSettings::read(&settings).map_err(|e| target.locate(e))?;
    Ok((settings, SourceBuild::new(&target.name, &build, args)?))
}

/// Prints the Dockerfile that a first deploy would build.
///
/// # Errors
/// If the directory is not recognised.
pub fn print_dockerfile(args: &DeployArgs, out: &CliOutput) -> CliResult {
    let (_, source) = prepare(&DeployTarget::of(args)?, args)?;
    out.print_remote(source.build.body()?.dockerfile.as_bytes())?;
    Ok(Exit::Ok)
}

async fn build_directory(
    target: &mut DeployTarget,
    args: &DeployArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<AppBody, Failure> {
    if let Some(file) = target.file() {
        out.note(&format!("using {}", file.name));
    }
    let (settings, source) = prepare(target, args)?;
    // Report an invalid setting or a missing right before the build.
    if target.current.is_none() {
        check_support(server).await?;
    }
    let default: Name = "default".parse().expect("it is a valid name");
    let draft = AppDefinition {
        name: &target.name,
        namespace: server.target().namespace.as_ref().unwrap_or(&default),
        settings: &settings,
        release: &source.draft(),
        origin: &target.origin,
        is_private: super::url::is_local(server),
        main_process: None,
    };
    let workloads = draft.workloads().map_err(|e| target.locate(e))?;
    let mut main = workloads
        .into_iter()
        .map(|it| it.1)
        .filter(|it| it.name == target.name);
    if let Some(spec) = main.next() {
        Box::pin(workload::deploy::check_rights(spec, server)).await?;
    }
    let release = Box::pin(source.run(server)).await?;
    // The lists that the flags extend may have changed during the build.
    target.look_up(server).await?;
    Ok(AppBody {
        settings: Some(patch_over_file(target, args)?.to_value()),
        file: target.file().map(|it| it.content.settings.to_value()),
        release: Some(release.into()),
        ..AppBody::default()
    })
}

/// Returns the app's workloads once they are ready, with the main one first.
pub(super) async fn deploy(
    mut target: DeployTarget,
    args: &DeployArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<Vec<WorkloadView>, Failure> {
    let mut body = if args.git.is_none() && !args.no_build {
        build_directory(&mut target, args, server, out).await?
    } else {
        let repository = args.git.as_deref().map(repository_url);
        AppBody {
            settings: Some(patch(&target.stored(), args)?.to_value()),
            git: repository.map(|(url, reference)| GitRepository {
                url,
                reference,
                ..GitRepository::default()
            }),
            ..AppBody::default()
        }
    };
    (body.origin, body.private) = (
        Some(target.origin.clone()),
        Some(super::url::is_local(server)),
    );
    body.version = version_for(&body, target.current.as_ref());
    let stored_file = target.current.as_ref().and_then(|it| it.file.as_ref());
    if args.no_build
        && target
            .file()
            .is_some_and(|it| Some(&it.content.settings.to_value()) != stored_file)
    {
        out.note(
            "warning: prism.yaml has changed, but only a deploy without --no-build applies it",
        );
    }
    let stored = target.stored();
    let is_set = |field: &&String| {
        let mut paths = stored.leaves().into_iter().map(|it| it.0 + ".");
        paths.any(|it| it.starts_with(&format!("{field}.")))
    };
    for field in args.settings.reset.iter().filter(|it| !is_set(it)) {
        out.note(&format!(
            "app {0} has no setting {field}; list them with: prismctl app get {0} --settings",
            target.name
        ));
    }
    let change = AppUpdate {
        name: &target.name,
        time_limit: args.time_limit,
        loss: args.loss,
    };
    let applied = change.send(&body, server, out).await?;
    let before = target.current.as_ref();
    if applied.app.git.is_some() && before.is_none_or(|it| it.git.is_none()) {
        out.note(&format!(
            "to deploy on every push, see: prismctl app get {} --webhook",
            target.name
        ));
    }
    if has_public_port(&applied.app.workloads)
        && before.is_none_or(|it| !has_public_port(&it.workloads))
    {
        out.note("everyone who can reach a node can open this port; to keep it private, pass --publish 127.0.0.1:0");
    }
    let workloads = change.wait(applied, server, out).await?;
    // A deploy that fails must leave the limits as they were.
    let limits = model::set_limits(&workloads, &args.settings.models.limits, server);
    limits.await.map_err(Failure::after_change)?;
    Ok(workloads)
}

fn has_public_port(workloads: &[WorkloadView]) -> bool {
    let mut ports = workloads.iter().flat_map(|it| &it.published);
    ports.any(|port| {
        port.address
            .parse()
            .is_ok_and(|ip: std::net::IpAddr| !ip.is_loopback())
    })
}
