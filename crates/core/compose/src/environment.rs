//! Variables from `.env`, `env_file` and `label_file`, and keys that inherit their value.

use crate::dotenv::EnvFile;
use crate::error::Result;
use crate::interpolate::VariableMap;
use crate::loader::ProjectLoader;
use crate::{ComposeError, ComposeNode, NodeMap, SourceLocation, WarningKind, paths};

impl ProjectLoader<'_> {
    pub fn read_dotenv(&mut self, directory: &str, env: &mut VariableMap) -> Result<()> {
        let (path, at) = (paths::join(directory, ".env"), SourceLocation::default());
        if self.read_optional(&path, &at)?.is_some() {
            self.read_variables(&[path], env, &at)?;
        }
        Ok(())
    }

    /// Keeps the entries of the `.env` overlay, and adds those that `env` lacks.
    pub fn read_overlay(&mut self, text: &str, env: &mut VariableMap) -> Result<()> {
        let (path, mut entries) = (".env", NodeMap::new());
        let text = &crate::decode_text(path, text.as_bytes())?;
        let file = EnvFile {
            path,
            text,
            raw: false,
        };
        file.parse(
            &|name| env.get(name).map(String::as_str),
            &mut entries,
            &mut self.state,
        )?;
        for (name, value) in &entries {
            env.entry(name.clone())
                .or_insert_with(|| value.text().to_owned());
        }
        self.overlay = Some(ComposeNode::new(
            entries.into(),
            SourceLocation::whole_file(path),
        ));
        Ok(())
    }

    /// Returns the overlay if `path` is the `.env` of the working or project directory.
    fn overlay_for(&mut self, path: &str, at: &SourceLocation) -> Result<Option<NodeMap>> {
        let is_dotenv = path == ".env" || path == self.locate(".env");
        let Some(overlay) = self.overlay.as_ref().filter(|_| is_dotenv) else {
            return Ok(None);
        };
        let mut copy = self.state.copy(overlay, at)?;
        Ok(Some(std::mem::take(copy.make_map())))
    }

    /// Adds the variables that `env` lacks. Later files override earlier ones.
    pub fn read_variables(
        &mut self,
        files: &[String],
        env: &mut VariableMap,
        at: &SourceLocation,
    ) -> Result<()> {
        let mut entries = NodeMap::new();
        for path in files {
            let text = &self.read(path, at)?;
            EnvFile {
                path,
                text,
                raw: false,
            }
            .parse(
                &|name| env.get(name).map(String::as_str),
                &mut entries,
                &mut self.state,
            )?;
        }
        for (name, value) in entries {
            env.entry(name).or_insert_with(|| value.text().to_owned());
        }
        Ok(())
    }

    fn inherited(
        &mut self,
        name: &str,
        env: &VariableMap,
        at: &SourceLocation,
    ) -> Result<Option<String>> {
        self.state.variables.insert(name.to_owned());
        self.state
            .charge(env.get(name).map_or(0, String::len), at)?;
        Ok(env.get(name).cloned())
    }

    /// Resolves variables that are listed without a value, and those of secrets and configs.
    pub fn inherit_variables(&mut self, model: &mut ComposeNode, env: &VariableMap) -> Result<()> {
        for pattern in ["services.*.environment", "services.*.build.args"] {
            for (name, node) in model
                .select(pattern)
                .into_iter()
                .flat_map(ComposeNode::entries_mut)
            {
                if node.is_null()
                    && let Some(value) = self.inherited(name, env, &node.location)?
                {
                    node.value = value.into();
                }
            }
        }
        for pattern in ["secrets.*.environment", "configs.*.environment"] {
            for node in model.select(pattern) {
                let name = node.text();
                if let Some(value) = self.inherited(name, env, &node.location)?
                    && self
                        .environment
                        .insert(name.to_owned(), value.clone())
                        .is_some_and(|other| other != value)
                {
                    return Err(node.location.invalid(format!(
                        "variable {name} has another value in another included project; rename one"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Folds `env_file` into `environment`, and `label_file` into `labels`.
    pub fn read_service_files(
        &mut self,
        service_name: &str,
        service: &mut ComposeNode,
        env: &VariableMap,
    ) -> Result<()> {
        for (source, target) in [("env_file", "environment"), ("label_file", "labels")] {
            let mut entries = NodeMap::new();
            let lookup = |name: &str| {
                env.get(name)
                    .map(String::as_str)
                    .or_else(|| service.get(target)?.str_of(name))
            };
            let in_key =
                |error: ComposeError| error.in_key(&format!("services.{service_name}.{source}"));
            for file in service.items_of(source) {
                let path = &self.locate(file.get("path").unwrap_or(file).text());
                let overlay = self.overlay_for(path, &file.location).map_err(in_key)?;
                let is_required = overlay.is_none() && file.bool_of("required") != Some(false);
                if is_required
                    || self
                        .read_optional(path, &file.location)
                        .map_err(in_key)?
                        .is_some()
                {
                    let text = &self.read(path, &file.location).map_err(in_key)?;
                    EnvFile {
                        path,
                        text,
                        raw: file.has("format"),
                    }
                    .parse(&lookup, &mut entries, &mut self.state)
                    .map_err(in_key)?;
                }
                entries.extend(overlay.unwrap_or_default());
            }
            for (name, value) in entries {
                if let Some(at) = self.state.unset.remove(&name) {
                    let message = format!(
                        "{name} is set at {}, but {source} does not feed \
                         interpolation; set it in .env",
                        value.location
                    );
                    self.state.warn(WarningKind::EnvFileVariable, &at, message);
                }
                service
                    .section(target)
                    .make_map()
                    .entry(name)
                    .or_insert(value);
            }
        }
        service.remove("env_file");
        Ok(())
    }
}
