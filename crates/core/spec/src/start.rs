//! How the commands of a job or sandbox start in an image. [`ProgramSpec`] has the merge rules.

use prism_types::{ImageConfig, is_default};
use serde::{Deserialize, Serialize};

use crate::instance::absolute;
use crate::{JobSpec, ProgramSpec, TASK_DIR, TaskCommand, Work, placeholder, shell_line, stdin};

/// Characters of an image's setting that a message quotes.
const QUOTED_MAX: usize = 60;

/// By default a command runs as written, as root, in `/work`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StartSettings {
    /// Whether unset fields come from the image.
    #[serde(skip_serializing_if = "is_default")]
    pub image_settings: bool,
    /// Precedes each command.
    #[serde(skip_serializing_if = "is_default")]
    pub entrypoint: Option<Vec<String>>,
    /// A user name or ID, optionally with `:GROUP`.
    #[serde(skip_serializing_if = "is_default")]
    pub user: Option<String>,
    /// Absolute working directory.
    #[serde(skip_serializing_if = "is_default")]
    pub workdir: Option<String>,
}

/// A command with [`StartSettings`] applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartCommand {
    /// Program and arguments.
    pub argv: Vec<String>,
    /// `None` is root.
    pub user: Option<String>,
    /// Absolute working directory.
    pub workdir: String,
}

impl StartSettings {
    /// Applies the settings to `command`. An empty command selects the image's `CMD`.
    pub fn apply(&self, image: &ImageConfig, command: &[String], has_upload: bool) -> StartCommand {
        let ignored = ImageConfig::default();
        let (image, default_dir) = match self.image_settings {
            true => (image, "/"),
            false => (&ignored, TASK_DIR),
        };
        let program = ProgramSpec {
            entrypoint: self.entrypoint.clone(),
            command: (!command.is_empty()).then(|| command.to_vec()),
            user: self.user.clone(),
            workdir: self.workdir.clone(),
            ..ProgramSpec::default()
        };
        StartCommand {
            argv: program.argv_in(image),
            user: program.user_in(image).map(str::to_owned),
            workdir: absolute(program.workdir_in(image, has_upload).unwrap_or(default_dir)),
        }
    }

    /// Whether a command may run as a user other than root. An entrypoint can switch to any.
    pub fn may_change_user(&self) -> bool {
        self.image_settings || self.user.is_some() || self.entrypoint.is_some()
    }

    /// Names the settings of the image that are neither applied nor replaced, for a failure message.
    pub fn unapplied(&self, image: &ImageConfig) -> Option<String> {
        let entrypoint = image.entrypoint.join(" ");
        let entrypoint = Some(entrypoint.as_str()).filter(|line| !line.is_empty());
        let workdir = image
            .workdir
            .as_deref()
            .filter(|dir| !["/", TASK_DIR].contains(dir));
        let user = image
            .user
            .as_deref()
            .filter(|user| !matches!(user.split(':').next(), Some("root" | "0")));
        let settings = [
            (
                "ENTRYPOINT",
                entrypoint.filter(|_| self.entrypoint.is_none()),
            ),
            ("WORKDIR", workdir.filter(|_| self.workdir.is_none())),
            ("USER", user.filter(|_| self.user.is_none())),
        ];
        let named = Vec::from_iter(settings.into_iter().filter_map(|(name, value)| {
            let mut rest = value?.chars();
            let shown: String = rest.by_ref().take(QUOTED_MAX).collect();
            let more = rest.next().map_or("", |_| "...");
            Some(format!("{name} {shown:?}{more}"))
        }));
        (!self.image_settings && !named.is_empty()).then(|| format!(
            "the image's settings ({}) apply only with --image-settings (`image_settings: true`)",
            named.join(", ")
        ))
    }
}

impl JobSpec {
    /// Applies the job's [`StartSettings`] to one of its tasks.
    ///
    /// # Errors
    /// There is nothing to run, or a shell entrypoint would run substituted values as code.
    pub fn start_command(
        &self,
        image: &ImageConfig,
        task: &TaskCommand<'_>,
    ) -> Result<StartCommand, &'static str> {
        let has_upload = self.has_project()
            || task
                .files
                .iter()
                .any(|file| !file.path.starts_with(stdin::DIRECTORY));
        // The image's own command expects the image's directory.
        let mut start =
            self.attached
                .start
                .apply(image, &task.argv, has_upload && !task.argv.is_empty());
        if start.argv.is_empty() {
            return Err("the image has no ENTRYPOINT or CMD; set `command`");
        }
        let prefix = start.argv.len() - task.argv.len();
        let is_unquoted = |at: usize| {
            at >= prefix && shell_line::script_indices(&task.argv).all(|own| own != at - prefix)
        };
        if shell_line::script_indices(&start.argv).any(is_unquoted) && self.substitutes_text() {
            return Err(
                "the entrypoint is a shell, which would run substituted values as code; set `entrypoint: []` and write `command` as a string",
            );
        }
        if task
            .files
            .iter()
            .any(|file| file.path == stdin::OUTER_WRAPPER)
        {
            start
                .argv
                .insert(0, format!("{TASK_DIR}/{}", stdin::OUTER_WRAPPER));
        }
        Ok(start)
    }

    fn substitutes_text(&self) -> bool {
        let has_placeholder = |word: &String| placeholder::names(word).any(|name| name != "index");
        match &self.work {
            Work::Map { command, .. } => command.iter().any(has_placeholder),
            Work::Sweep(sweep) => sweep
                .runners
                .iter()
                .flat_map(|runner| &runner.command)
                .any(has_placeholder),
            Work::Array { .. } | Work::List { .. } => false,
        }
    }
}
