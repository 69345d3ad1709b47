//! Builds an app's directory, and finds its Git commit.

use std::path::Path;

use prism_app::BuildSettings;
use prism_detect::{BuildRecipe, SITE_INDEXES, SourceFiles};
use prism_spec::AppRelease;
use prism_types::{Name, Reason};

use super::DeployArgs;
use super::target::apply_command;
use crate::exit::Failure;
use crate::image_build::{
    self, ContextFiles, ContextFilter, DockerfileSource, ImageBuild, find_dockerfile,
};
use crate::project::note;
use crate::server::Server;

/// A build that is ready to be sent.
pub(super) struct SourceBuild {
    pub(super) build: ImageBuild,
    context: ContextFiles,
    recipe: BuildRecipe,
    /// Whether Prism has chosen a base image from a registry.
    has_default_base: bool,
    commit: Option<String>,
    code_directory: Option<String>,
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

/// The commit of the directory's checkout, followed by `-dirty` if its files differ from that.
fn commit_of(directory: &Path) -> Option<String> {
    let git = crate::git::checkout_state(directory, &["."])?;
    let suffix = if git.dirty { "-dirty" } else { "" };
    Some(format!("{}{suffix}", git.commit))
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

/// Leaving such a file out would not be enough, because the next deploy need not name it.
fn check_env_files(context: &ContextFiles, files: &[String]) -> Result<(), Failure> {
    let mut uploaded = files
        .iter()
        .filter_map(|file| context.uploads_unasked(Path::new(file)));
    match uploaded.find(|path| !prism_app::is_example(path)) {
        None => Ok(()),
        Some(path) => Err(Failure::usage(format!(
            "the variables in {path} would also be copied into the image, where the app could serve them"
        ))
        .next(format!("add {path} to .dockerignore"))),
    }
}

impl SourceBuild {
    pub(super) fn new(
        name: &Name,
        settings: &BuildSettings,
        args: &DeployArgs,
    ) -> Result<Self, Failure> {
        let directory = match settings.context.as_str() {
            "." => args.dir.clone(),
            context => args.dir.join(context),
        };
        let mut build = ImageBuild::new(&BuildSettings::image_name(name), &directory);
        build.args.clone_from(&settings.args);
        build.secrets.clone_from(&settings.secrets);
        build.network.clone_from(&settings.network);
        build.no_cache = args.build.steps.no_cache;
        build.request.pull = Some(args.build.steps.pull);
        build.request.memory = settings.memory;
        build.request.timeout = args.time_limit.map(|limit| format!("{}ms", limit.0));
        // With `--print-dockerfile > Dockerfile`, the shell has already created an empty one.
        let has_dockerfile = find_dockerfile(&directory).is_some_and(|file| {
            !args.print_dockerfile || file.metadata().is_ok_and(|meta| meta.len() > 0)
        });
        let is_own = settings.uses_dockerfile(has_dockerfile);
        let mut context = if is_own {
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
            note(&format!(
                "using {}",
                settings.dockerfile.as_deref().unwrap_or("Dockerfile")
            ));
            if let Some(file) = &settings.dockerfile {
                build.dockerfile = DockerfileSource::File(directory.join(file));
            }
            build.target.clone_from(&settings.target);
            build.scan(ContextFilter::Deploy)?
        } else {
            // A stored stage belongs to a Dockerfile that is gone.
            build.target.clone_from(&args.build.steps.target);
            ContextFiles::scan(&directory, None, ContextFilter::Generated)?
        };
        context.remove_app_file();
        check_env_files(&context, &args.settings.variables.env_file)?;
        let recipe = settings.recipe(&context, is_own);
        let recipe = recipe
            .map_err(|e| Failure::invalid(e.0).or_next(detection_hint(&directory, &context)))?;
        recipe.choices.iter().for_each(|choice| note(choice));
        if !is_own {
            build.dockerfile = DockerfileSource::Text(recipe.dockerfile.clone());
        }
        Ok(Self {
            code_directory: settings
                .code_directory(&build.body()?.dockerfile, build.target.as_deref()),
            build,
            context,
            recipe,
            has_default_base: !is_own && settings.image.is_none(),
            commit: commit_of(&directory),
        })
    }

    /// A release that stands in for the result, so that the settings can be checked before the build.
    pub(super) fn draft(&self) -> AppRelease {
        AppRelease {
            code_directory: self.code_directory.clone(),
            ..prism_app::release_of("unbuilt".to_owned(), &[], &self.recipe)
        }
    }

    pub(super) async fn run(self, server: &Server) -> Result<AppRelease, Failure> {
        let mut body = self.build.body()?;
        let built = image_build::send(&mut body, self.context, server).await;
        let built = built.map_err(|failure| match self.has_default_base {
            true => suggest_host_image(failure),
            false => failure,
        })?;
        let release = prism_app::release_of(
            image_build::latest_reference(&built)?,
            &built.ports,
            &self.recipe,
        );
        let is_generated = matches!(self.build.dockerfile, DockerfileSource::Text(_));
        let own = (!is_generated).then_some(body.dockerfile.as_str());
        Ok(AppRelease {
            source: body
                .context
                .as_ref()
                .map(|it| prism_app::source_digest(it, own)),
            commit: self.commit,
            code_directory: self.code_directory,
            ..release
        })
    }
}
