//! The input and the result of loading.

use std::collections::{BTreeMap, BTreeSet};

use crate::{ComposeNode, ComposeWarning, NodeMap};

/// The equivalents of Compose's command-line flags and shell environment.
#[derive(Clone, Debug, Default)]
pub struct LoadOptions {
    /// Files in merge order (`-f`). If empty: `COMPOSE_FILE`, then the default files.
    pub files: Vec<String>,
    /// The name (`-p`). Overrides `COMPOSE_PROJECT_NAME` and the `name` key.
    pub project_name: Option<String>,
    /// The name of last resort, usually that of the directory. It is normalised.
    pub default_name: String,
    /// Enabled profiles; `*` enables all. If empty: `COMPOSE_PROFILES`.
    pub profiles: Vec<String>,
    /// Services named on the command line, whose profiles are enabled too.
    pub services: Vec<String>,
    /// Literal variables, which override those of env files.
    pub env: BTreeMap<String, String>,
    /// Files to read instead of `.env` (`--env-file`).
    pub env_files: Vec<String>,
    /// The text of an env file whose entries override those of `.env`, which then need not exist.
    /// Unlike `env`, they also reach services that list `.env` under `env_file`.
    pub dotenv_overlay: Option<String>,
}

/// A loaded, merged and validated project.
#[derive(Clone, Debug)]
pub struct ComposeProject {
    /// The project's name.
    pub name: String,
    /// The canonical model, shaped as `docker compose config --format json` prints it.
    ///
    /// Unlike that output, the tree has literal `$` characters and keeps `x-` keys at every level.
    /// Relative paths are relative to `directory`.
    pub root: ComposeNode,
    /// Services whose profiles are not enabled. They are absent from `root`.
    pub disabled_services: NodeMap,
    /// The directory of the first Compose file; `.` for the working directory.
    pub directory: String,
    /// The top-level Compose files, in merge order.
    pub files: Vec<String>,
    /// The enabled profiles.
    pub profiles: Vec<String>,
    /// Warnings, ordered by file and line.
    pub warnings: Vec<ComposeWarning>,
    /// Every variable that was looked up, whether set or not. Loading again with only these
    /// entries of [`LoadOptions::env`] gives the same project.
    pub variables: BTreeSet<String>,
    /// The values of the variables that secrets and configs name with `environment`, where set.
    pub environment: BTreeMap<String, String>,
}

impl ComposeProject {
    /// Returns the enabled services, ordered by name.
    pub fn services(&self) -> impl Iterator<Item = (&str, &ComposeNode)> {
        self.root.entries_of("services")
    }

    /// Returns the output of `docker compose config --format json --no-path-resolution`.
    ///
    /// A literal `$` is written `$$`. Below the top level, `x-prism` is the only extension kept.
    pub fn to_json(&self) -> serde_json::Value {
        let mut root = self.root.clone();
        root.remove("models");
        crate::schema::remove_extensions(&mut root);
        root.json_with(&|text| text.replace('$', "$$"))
    }
}
