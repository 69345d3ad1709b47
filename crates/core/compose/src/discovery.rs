//! Selection of the files, variables and name of a project.

use crate::error::Result;
use crate::interpolate::{VariableMap, interpolate_tree};
use crate::loader::ProjectLoader;
use crate::{ComposeNode, ErrorKind, LoadOptions, SourceLocation, WarningKind, paths};

/// The files that are tried, in order, when none is named.
pub const DEFAULT_FILES: [&str; 4] = [
    "compose.yaml",
    "compose.yml",
    "docker-compose.yml",
    "docker-compose.yaml",
];

const OVERRIDE_FILES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

/// Converts a directory's name to a project name, which can be empty.
pub fn normalize_project_name(name: &str) -> String {
    name.chars()
        .map(|c| c.to_ascii_lowercase())
        .skip_while(|c| !c.is_ascii_alphanumeric())
        .filter(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))
        .collect()
}

impl ProjectLoader<'_> {
    fn setting<'e>(&mut self, env: &'e VariableMap, name: &str) -> Option<&'e str> {
        self.state.variables.insert(name.to_owned());
        env.get(name)
            .map(String::as_str)
            .filter(|value| !value.is_empty())
    }

    /// Returns `given`, or if that is empty, the items of a variable.
    pub fn list_setting(
        &mut self,
        given: &[String],
        env: &VariableMap,
        name: &str,
        separator: &str,
    ) -> Vec<String> {
        if !given.is_empty() {
            return given.to_vec();
        }
        let mut seen = std::collections::BTreeSet::new();
        let items = self
            .setting(env, name)
            .unwrap_or_default()
            .split(separator)
            .map(str::trim);
        items
            .filter(|item| !item.is_empty() && seen.insert(*item))
            .map(str::to_owned)
            .collect()
    }

    /// Returns at least one Compose file and the variables, and sets the project directory.
    pub fn discover(&mut self, options: &LoadOptions) -> Result<(Vec<String>, VariableMap)> {
        let nowhere = SourceLocation::default();
        let clean =
            |files: Vec<String>| Vec::from_iter(files.iter().map(|file| paths::join(".", file)));
        let mut env = options.env.clone();
        if let Some(text) = &options.dotenv_overlay {
            self.read_overlay(text, &mut env)?;
        }
        let env_files =
            clean(self.list_setting(&options.env_files, &env, "COMPOSE_ENV_FILES", ","));
        let disabled = self.setting(&env, "COMPOSE_DISABLE_ENV_FILE");
        let use_dotenv =
            env_files.is_empty() && !matches!(disabled, Some("1" | "true" | "True" | "TRUE"));
        self.read_variables(&env_files, &mut env, &nowhere)?;
        // The working directory's .env can set COMPOSE_FILE, and so move the project directory.
        if use_dotenv && options.files.is_empty() {
            self.read_dotenv(".", &mut env)?;
        }
        let separator = self.setting(&env, "COMPOSE_PATH_SEPARATOR").unwrap_or(":");
        let mut files = clean(self.list_setting(&options.files, &env, "COMPOSE_FILE", separator));
        if files.is_empty() {
            files.push(self.first_existing(DEFAULT_FILES)?.ok_or_else(|| {
                nowhere.error(
                    ErrorKind::NoComposeFile,
                    format!("no Compose file found; tried {}", DEFAULT_FILES.join(", ")),
                )
            })?);
            files.extend(self.first_existing(OVERRIDE_FILES)?);
        }
        let directory = paths::parent(&files[0]);
        if use_dotenv && (directory != "." || !options.files.is_empty()) {
            self.read_dotenv(&directory, &mut env)?;
        }
        self.directory = directory;
        Ok((files, env))
    }

    fn first_existing(&mut self, names: [&str; 4]) -> Result<Option<String>> {
        let mut chosen = None;
        for name in names {
            let text = self.read_optional(name, &SourceLocation::default());
            match &chosen {
                None => chosen = text?.map(|_| name.to_owned()),
                Some(_) if text == Ok(None) => {}
                Some(first) => self.state.warn(
                    WarningKind::Ignored,
                    &SourceLocation::whole_file(name),
                    format!("the file is ignored because {first} exists"),
                ),
            }
        }
        Ok(chosen)
    }

    pub fn project_name(
        &mut self,
        options: &LoadOptions,
        documents: &[ComposeNode],
        env: &VariableMap,
    ) -> Result<String> {
        let mut at = SourceLocation::default();
        let explicit = options
            .project_name
            .as_deref()
            .or_else(|| self.setting(env, "COMPOSE_PROJECT_NAME"));
        let mut given = explicit.unwrap_or(&options.default_name).to_owned();
        if explicit.is_none()
            && let Some(mut node) = documents
                .iter()
                .rev()
                .find_map(|document| document.get("name"))
                .cloned()
        {
            interpolate_tree(&mut node, env, &mut self.state)?;
            if let Some(text) = node.to_text().filter(|text| !text.is_empty()) {
                (given, at) = (text, node.location);
            }
        }
        crate::budget::check_length(&given, "the project name", &at)?;
        let name = normalize_project_name(&given);
        if name.is_empty() || (explicit.is_some() && name != given) {
            return Err(at.invalid(format!(
                "invalid project name `{given}`; use lowercase letters, digits, `-` and `_`, \
                 starting with a letter or digit"
            )));
        }
        Ok(name)
    }
}
