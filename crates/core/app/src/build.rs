//! How an app's source is built, and the release that results.

use std::collections::BTreeMap;

use prism_detect::{BuildRecipe, DetectError, DetectOptions, SourceFiles};
use prism_dockerfile::{BuildPlan, PlanOptions};
use prism_spec::{AppRelease, AppSettings, BuildSpec, SpecError, is_beneath};
use prism_types::{Bytes, Digest, Name};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{entries, invalid};

/// The preferred ports of an image that exposes several.
pub const WEB_PORTS: [u16; 5] = [80, 8080, 8000, 3000, 5000];
const FIELDS: [&str; 9] = [
    "context",
    "dockerfile",
    "builder",
    "image",
    "target",
    "args",
    "secrets",
    "network",
    "memory",
];

/// The `build` table, and the other settings that reach a build.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BuildSettings {
    /// The directory to build, relative to the source.
    pub context: String,
    /// The Dockerfile, relative to the context.
    pub dockerfile: Option<String>,
    /// Overrides the detection.
    pub builder: Option<String>,
    /// The base of a generated Dockerfile.
    pub image: Option<String>,
    /// The stage of the source's own Dockerfile.
    pub target: Option<String>,
    /// Values of `ARG` instructions, including the variables that front ends read at build time.
    pub args: BTreeMap<String, String>,
    /// Secrets for secret mounts, as `NAME` or `ID=NAME`.
    pub secrets: Vec<String>,
    /// Network rules of `RUN` steps. Empty selects the server's default.
    pub network: Vec<String>,
    /// The memory of each step.
    pub memory: Option<Bytes>,
    /// The shell command of the web process.
    command: Option<String>,
}

fn field<T: DeserializeOwned>(name: &str, value: Value) -> Result<T, SpecError> {
    serde_json::from_value(value).map_err(|e| invalid(&format!("build.{name}"), e.to_string()))
}

impl BuildSettings {
    /// The usual names of a Dockerfile, in order of preference.
    pub const DOCKERFILES: [&str; 3] = ["Dockerfile", "dockerfile", "Containerfile"];

    /// Reads the build's settings.
    ///
    /// # Errors
    /// Names the first invalid field.
    pub fn read(settings: &AppSettings) -> Result<Self, SpecError> {
        let table = settings.get("build");
        if !table.is_object() && !table.is_null() {
            return Err(invalid("build", "expected a table of build settings"));
        }
        let mut names = table.as_object().into_iter().flat_map(|it| it.keys());
        if let Some(name) = names.find(|name| !FIELDS.contains(&name.as_str())) {
            let message = format!("unknown field; expected one of {}", FIELDS.join(", "));
            return Err(invalid(&format!("build.{name}"), message));
        }
        let text = |name: &str| field::<Option<String>>(name, table[name].clone());
        let list = |name: &str| field::<Vec<String>>(name, entries(&table[name]).into());
        let mut build = Self {
            context: text("context")?.unwrap_or_else(|| ".".to_owned()),
            dockerfile: text("dockerfile")?,
            builder: text("builder")?.filter(|it| it != "auto"),
            image: text("image")?,
            target: text("target")?,
            args: field::<Option<_>>("args", table["args"].clone())?.unwrap_or_default(),
            secrets: list("secrets")?,
            network: list("network")?,
            memory: field("memory", table["memory"].clone())?,
            command: shell_command(settings.get("command")).map(str::to_owned),
        };
        if table["network"].as_array().is_some_and(Vec::is_empty) {
            build.network.push("none".to_owned());
        }
        for (name, value) in settings.get("env").as_object().into_iter().flatten() {
            if let Some(value) = value
                .as_str()
                .filter(|_| prism_detect::is_build_variable(name))
            {
                build
                    .args
                    .entry(name.clone())
                    .or_insert_with(|| value.to_owned());
            }
        }
        build.check()?;
        Ok(build)
    }

    fn check(&self) -> Result<(), SpecError> {
        let is_known = |name: &str| name == "dockerfile" || prism_detect::BUILDERS.contains(&name);
        if !self.builder.as_deref().is_none_or(is_known) {
            let message = format!("expected dockerfile, {}", prism_detect::BUILDERS.join(", "));
            return Err(invalid("build.builder", message));
        }
        // The stored settings can come from another person, who must not choose what is uploaded.
        for (name, path) in [
            ("context", Some(&self.context)),
            ("dockerfile", self.dockerfile.as_ref()),
        ] {
            let path = path.map(|it| it.trim_start_matches("./").trim_end_matches('/'));
            if path.is_some_and(|it| !matches!(it, "" | ".") && !is_beneath(it)) {
                let message = "expected a relative path inside the app's directory";
                return Err(invalid(&format!("build.{name}"), message));
            }
        }
        Ok(())
    }

    /// The name of an app's image. The tag keeps an app named `python` from hiding that base image.
    pub fn image_name(app: &Name) -> String {
        format!("{app}:workload")
    }

    /// The settings that only a build can apply. A workload can override the image's command.
    #[must_use]
    pub fn without_command(self) -> Self {
        Self {
            command: None,
            ..self
        }
    }

    /// Whether the source's own Dockerfile is built, rather than a generated one.
    pub fn uses_dockerfile(&self, has_dockerfile: bool) -> bool {
        let builder = self.builder.as_deref();
        builder.map_or(has_dockerfile || self.dockerfile.is_some(), |it| {
            it == "dockerfile"
        })
    }

    /// The directory into which a Dockerfile copies the code. `target` is the stage to build.
    pub fn code_directory(&self, dockerfile: &str, target: Option<&str>) -> Option<String> {
        let options = PlanOptions {
            target: target.map(str::to_owned),
            args: self.args.clone(),
            secrets: self
                .secrets
                .iter()
                .map(|it| BuildSpec::secret_mount(it).0)
                .collect(),
            ..PlanOptions::default()
        };
        let plan = BuildPlan::new(dockerfile, &options).ok()?;
        plan.code_directory().map(str::to_owned)
    }

    /// Reads the Procfile, and generates a Dockerfile unless the source's own is used.
    ///
    /// # Errors
    /// Fails if the project is not recognised or a file is unreadable.
    pub fn recipe(
        &self,
        files: &dyn SourceFiles,
        uses_dockerfile: bool,
    ) -> Result<BuildRecipe, DetectError> {
        if uses_dockerfile {
            return prism_detect::with_dockerfile(files);
        }
        let build_args = Vec::from_iter(self.args.keys().cloned());
        let options = DetectOptions {
            base: self.image.as_deref(),
            command: self.command.as_deref(),
            build_args: &build_args,
            ..DetectOptions::default()
        };
        let builder = self.builder.as_deref();
        prism_detect::detect(
            files,
            builder.map_or(options, |it| options.with_builder(it)),
        )
    }
}

/// Earlier releases stored `--command` as a list for `sh -c`.
fn shell_command(command: &Value) -> Option<&str> {
    command
        .as_str()
        .or(command[2].as_str().filter(|_| command[1] == "-c"))
}

/// Identifies a source by the digest of its build context, and by its own Dockerfile, which the context may lack.
pub fn source_digest(context: &str, dockerfile: Option<&str>) -> String {
    Digest::of(
        [context, dockerfile.unwrap_or_default()]
            .concat()
            .as_bytes(),
    )
    .to_string()
}

/// Describes a built image. `exposed` has its ports, such as `80/tcp`.
pub fn release_of(image: String, exposed: &[String], recipe: &BuildRecipe) -> AppRelease {
    let ports = exposed
        .iter()
        .filter_map(|it| it.trim_end_matches("/tcp").parse::<u16>().ok());
    let port = ports.min_by_key(|port| (!WEB_PORTS.contains(port), *port));
    AppRelease {
        image,
        port,
        workers_only: !recipe.has_web && port.is_none(),
        release_command: recipe.release.clone(),
        processes: recipe.processes.clone(),
        code_paths: recipe.code_paths.clone(),
        ..AppRelease::default()
    }
}
