//! Deploys a directory that has no spec file.

use std::path::Path;

use prism_api::{WorkloadView, routes};
use prism_detect::{DetectOptions, ProjectType, SITE_INDEXES, SourceFiles};
use prism_types::{Fault, Name, Reason};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::DeployArgs;
use super::settings::{DeploySettings, ORIGIN_LABEL};
use crate::exit::{CliResult, Exit, Failure};
use crate::image_build::{
    self, ContextFiles, ContextFilter, DockerfileSource, ImageBuild, find_dockerfile,
};
use crate::output::CliOutput;
use crate::output::text::quoted;
use crate::project::note;
use crate::server::Server;
use crate::verb::workload;

/// The workload that a directory deploys to.
struct DeployTarget {
    name: Name,
    /// A digest of the directory's path.
    origin: String,
}

impl DeployTarget {
    fn of(args: &DeployArgs) -> Result<Self, Failure> {
        if args.dir.is_file() {
            return Err(
                Failure::usage(format!("{} is not a directory", args.dir.display()))
                    .next(apply_command(&args.dir)),
            );
        }
        let root = args
            .dir
            .canonicalize()
            .map_err(|e| super::unusable_directory(&args.dir, &e))?;
        let directory = root
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .to_lowercase()
            .replace(['_', '.', ' '], "-");
        Ok(Self {
            name: args
                .name
                .clone()
                .unwrap_or_else(|| prism_stack::stack_name(directory.trim_matches('-'))),
            origin: hex::encode(&Sha256::digest(root.as_os_str().as_encoded_bytes())[..8]),
        })
    }

    async fn current(&self, server: &Server) -> Result<Option<WorkloadView>, Failure> {
        match server
            .call(routes::WorkloadGet.at(self.name.as_str()))
            .await
        {
            Err(e) if e.reason() == Some(Reason::NotFound) => Ok(None),
            view => view.map(Some),
        }
    }

    fn owns(&self, view: &WorkloadView) -> bool {
        view.labels.get(ORIGIN_LABEL) == Some(&self.origin)
    }

    /// Applies the flags to the current settings.
    fn settings(
        &self,
        current: Option<&WorkloadView>,
        args: &DeployArgs,
    ) -> Result<DeploySettings, Failure> {
        let name = &self.name;
        let refuse = |why: &str, next: String| {
            Failure::failed(Fault::Usage, format!("workload {name} {why}")).next(next)
        };
        let spec: Option<Value> = match current {
            None => None,
            Some(view) if !view.labels.contains_key(ORIGIN_LABEL) => {
                return Err(refuse(
                    "was created from a spec",
                    "choose another name with --name".to_owned(),
                ));
            }
            Some(view) if args.name.is_none() && !self.owns(view) => {
                return Err(refuse(
                    "was deployed from another directory",
                    format!("to replace it, pass --name {name}"),
                ));
            }
            Some(view) => Some(view.spec.clone().ok_or_else(|| {
                refuse(
                    "has settings that you may not read",
                    "prismctl whoami".to_owned(),
                )
            })?),
        };
        DeploySettings::new(name, &self.origin, spec, &args.settings)
    }
}

fn apply_command(file: &Path) -> String {
    format!("prismctl apply {}", quoted(&file.to_string_lossy()))
}

/// Advice for a directory that holds a spec of another kind, or a site in ignored files.
fn detection_hint(directory: &Path, context: &ContextFiles) -> Option<String> {
    let specs = ["job.yaml", "sweep.yaml", "agent.yaml"].map(|file| directory.join(file));
    if let Some(file) = specs.iter().find(|file| file.is_file()) {
        return Some(apply_command(file));
    }
    let is_ignored = |file: &&&str| directory.join(file).is_file() && !context.has(file);
    let index = SITE_INDEXES.iter().find(is_ignored)?;
    let site = index.split('/').next()?;
    Some(format!(
        "{index} is ignored; to serve it, add !{site} to .dockerignore and pass --builder static"
    ))
}

/// Whether `--builder`, now or in an earlier deploy, overrides the directory's spec file.
pub(super) async fn has_chosen_builder(
    args: &DeployArgs,
    server: &Server,
) -> Result<bool, Failure> {
    if let Some(builder) = &args.settings.builder {
        return Ok(builder != "auto");
    }
    let target = DeployTarget::of(args)?;
    let current = target.current(server).await?;
    Ok(target
        .settings(current.as_ref(), args)
        .is_ok_and(|settings| settings.choice("builder").is_some()))
}

/// A build that is ready to be sent.
struct SourceBuild {
    build: ImageBuild,
    context: ContextFiles,
    release: Option<String>,
}

fn prepare(
    name: &Name,
    settings: &DeploySettings,
    args: &DeployArgs,
) -> Result<SourceBuild, Failure> {
    // The tag keeps a directory named `python` from hiding that base image.
    let mut build = ImageBuild::new(&format!("{name}:workload"), &args.dir);
    args.build.steps.apply(&mut build);
    build.secrets.clone_from(&args.build.build_secret);
    build.network.clone_from(&args.build.build_network);
    build.request.memory = args.build.build_memory;
    build.request.timeout = args.time_limit.map(|limit| format!("{}ms", limit.0));
    let builder = settings.choice("builder");
    // With `--print-dockerfile > Dockerfile`, the shell has already created an empty one.
    let has_dockerfile = find_dockerfile(&args.dir).is_some_and(|file| {
        !args.print_dockerfile || file.metadata().is_ok_and(|meta| meta.len() > 0)
    });
    if builder.map_or(has_dockerfile, |builder| builder == "dockerfile") {
        if let Some(image) = args
            .settings
            .image
            .as_deref()
            .filter(|image| *image != "auto")
        {
            return Err(
                Failure::usage("--image applies only to a generated Dockerfile").next(format!(
                    "write FROM {image} in the Dockerfile and omit --image"
                )),
            );
        }
        note("using Dockerfile");
        let context = build.scan(ContextFilter::Deploy)?;
        let recipe = prism_detect::with_dockerfile(&context).map_err(|e| Failure::invalid(e.0))?;
        recipe.choices.iter().for_each(|choice| note(choice));
        return Ok(SourceBuild {
            build,
            context,
            release: recipe.release,
        });
    }
    let context = ContextFiles::scan(&args.dir, None, ContextFilter::Generated)?;
    let options = DetectOptions {
        project: builder.map(|builder| match builder {
            "python" | "pip" | "uv" => ProjectType::Python,
            "static" => ProjectType::Static,
            _ => ProjectType::Node,
        }),
        installer: builder.filter(|builder| !["python", "node", "static"].contains(builder)),
        base: settings.choice("image"),
        command: settings.command(),
    };
    let recipe = prism_detect::detect(&context, options)
        .map_err(|error| Failure::invalid(error.0).or_next(detection_hint(&args.dir, &context)))?;
    for choice in &recipe.choices {
        note(choice);
    }
    build.dockerfile = DockerfileSource::Text(recipe.dockerfile);
    Ok(SourceBuild {
        build,
        context,
        release: recipe.release,
    })
}

/// Prints the Dockerfile that a first deploy would build.
///
/// # Errors
/// If the directory is not recognised.
pub fn print_dockerfile(args: &DeployArgs, out: &CliOutput) -> CliResult {
    let target = DeployTarget::of(args)?;
    let source = prepare(&target.name, &target.settings(None, args)?, args)?;
    out.print_remote(source.build.body()?.dockerfile.as_bytes())?;
    Ok(Exit::Ok)
}

/// Adds the advice to a build that started, but failed outside its commands.
fn suggest_host_image(failure: Failure) -> Failure {
    use Reason::{Cancelled, ExitCode, OutOfMemory, Timeout};
    match failure.reason() {
        None | Some(ExitCode | OutOfMemory | Cancelled | Timeout) => failure,
        Some(_) if !failure.is_after_change() => failure,
        Some(_) => failure.next("if the base image cannot be pulled, pass --image host"),
    }
}

pub(super) async fn deploy(
    args: &DeployArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<WorkloadView, Failure> {
    let target = DeployTarget::of(args)?;
    let is_local = super::url::is_local(server);
    let settings = target.settings(target.current(server).await?.as_ref(), args)?;
    let SourceBuild {
        build,
        context,
        release,
    } = prepare(&target.name, &settings, args)?;
    let has_default_base =
        matches!(build.dockerfile, DockerfileSource::Text(_)) && settings.choice("image").is_none();
    // Report an invalid flag or a missing right before the build.
    let draft = settings.into_spec("unbuilt", &[], release.as_deref(), is_local)?;
    Box::pin(workload::deploy::check_rights(draft, server)).await?;
    let built = image_build::send(build.body()?, context, server)
        .await
        .map_err(|failure| match has_default_base {
            true => suggest_host_image(failure),
            false => failure,
        })?;
    let image = image_build::latest_reference(&built)?;
    // The settings may have changed during the build.
    let current = target.current(server).await?;
    let mut spec = target.settings(current.as_ref(), args)?.into_spec(
        &image,
        &built.ports,
        release.as_deref(),
        is_local,
    )?;
    std::sync::Arc::make_mut(&mut spec.instance).namespace = built.namespace.clone();
    if current.is_none()
        && spec
            .policy
            .publish
            .iter()
            .any(|port| !port.outside.ip().is_loopback())
    {
        out.note("everyone who can reach a node can open this port; to keep it private, pass --publish 127.0.0.1:0");
    }
    let server = server.in_namespace(&built.namespace);
    workload::deploy::generated(spec, args.time_limit, args.loss, &server, out).await
}
