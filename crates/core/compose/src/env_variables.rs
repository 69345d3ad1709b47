//! Reads and writes env files outside a Compose project.

use std::collections::BTreeMap;

use serde_json::json;

use crate::error::Result;
use crate::{ComposeWarning, LoadOptions};

/// The content of env files.
#[derive(Debug)]
pub struct EnvVariables {
    /// The values by name.
    pub variables: BTreeMap<String, String>,
    /// Problems, such as a `$NAME` that is not set and has become empty.
    pub warnings: Vec<ComposeWarning>,
}

impl EnvVariables {
    /// Loads `paths` as the `env_file` of a one-service project. `files` has their content by clean path.
    ///
    /// # Errors
    /// Fails if a file is missing or invalid.
    pub fn load(
        paths: &[String],
        mut files: BTreeMap<String, Vec<u8>>,
        shell: &BTreeMap<String, String>,
    ) -> Result<Self> {
        const WRAPPER: &str = "--env-file";
        let escaped = Vec::from_iter(paths.iter().map(|path| path.replace('$', "$$")));
        let wrapper = json!({"services": {"env": {"image": "none", "env_file": escaped}}});
        files.insert(WRAPPER.to_owned(), format!("{wrapper:#}").into_bytes());
        let mut options = LoadOptions {
            files: vec![WRAPPER.to_owned()],
            default_name: "env".to_owned(),
            env: shell.clone(),
            ..LoadOptions::default()
        };
        options.env.remove("COMPOSE_ENV_FILES");
        let project = crate::load(&options, &mut files)?;
        let variables = project
            .services()
            .flat_map(|(_, service)| service.entries_of("environment"))
            .filter_map(|(name, value)| Some((name.to_owned(), value.to_text()?)))
            .collect();
        Ok(Self {
            variables,
            warnings: project.warnings,
        })
    }

    /// Parses one file's text. Messages call the file `name`.
    ///
    /// # Errors
    /// Fails if the text is invalid.
    pub fn parse(name: &str, text: &str) -> Result<Self> {
        let files = BTreeMap::from([(name.to_owned(), text.into())]);
        Self::load(&[name.to_owned()], files, &BTreeMap::new())
    }
}

/// Writes an env file that parses to exactly these values.
pub fn env_file_text(variables: &BTreeMap<String, String>) -> String {
    let mut text = String::new();
    for (name, value) in variables {
        let value = value
            .replace('\\', "\\\\")
            .replace('"', "\\\"")
            .replace('\r', "\\r")
            .replace('$', "$$");
        text += &format!("{name}=\"{value}\"\n");
    }
    text
}
