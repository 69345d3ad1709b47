//! `include` and `extends`.

use std::collections::BTreeMap;
use std::rc::Rc;

use crate::budget::{NODE_BYTES, check_depth};
use crate::error::Result;
use crate::loader::{FileScope, ProjectLoader};
use crate::merge::{clear_tags, merge};
use crate::schema::{PROJECT, SERVICE};
use crate::{ComposeNode, ErrorKind, SourceLocation, WarningKind, paths};

#[derive(Default)]
struct ExtendsWalk {
    /// The services being resolved, as `FILE:SERVICE`.
    chain: Vec<String>,
    files: BTreeMap<String, Rc<ComposeNode>>,
}

fn check_chain(chain: &[String], next: &String, key: &str, at: &SourceLocation) -> Result<()> {
    if chain.contains(next) {
        return Err(at.error(
            ErrorKind::Cycle,
            format!("{key} forms a cycle: {} -> {next}", chain.join(" -> ")),
        ));
    }
    check_depth(chain.len(), key, at)
}

impl ProjectLoader<'_> {
    /// Adds the included definitions to a document, whose own definitions override them.
    pub fn apply_includes(
        &mut self,
        document: &mut ComposeNode,
        scope: FileScope<'_>,
    ) -> Result<()> {
        let Some(entries) = document.remove("include") else {
            return Ok(());
        };
        self.including.push(entries.location.file.to_string());
        let mut model = document.derive(crate::NodeMap::new());
        for entry in entries.items() {
            let mut included = self.include(entry, scope)?;
            if let Some(settings) = included.get("x-prism") {
                self.state.warn(
                    WarningKind::Ignored,
                    &settings.location,
                    "top-level x-prism has no effect in an included file",
                );
            }
            included.retain(|key, section| {
                // A file that is included along two paths must not have its lists appended twice.
                section.retain(|name, definition| model.get_path(&[key, name]) != Some(definition));
                !key.starts_with("x-") && section.as_map().is_some()
            });
            merge(&mut model, included, PROJECT, &mut self.state)?;
        }
        self.including.pop();
        let own = std::mem::replace(document, model);
        merge(document, own, PROJECT, &mut self.state)
    }

    fn include(&mut self, entry: &ComposeNode, scope: FileScope<'_>) -> Result<ComposeNode> {
        let at = &entry.location;
        let first = entry
            .items_of("path")
            .first()
            .ok_or_else(|| at.invalid("include needs the key `path`"))?;
        let directory = match entry.str_of("project_directory") {
            Some(directory) => scope.resolve(directory),
            None => paths::parent(&scope.resolve(first.text())),
        };
        crate::budget::check_length(&directory, "a path", at)?;
        let [files, env_files] = ["path", "env_file"].map(|key| {
            Vec::from_iter(
                entry
                    .items_of(key)
                    .iter()
                    .map(|path| self.locate(&scope.resolve(path.text()))),
            )
        });
        for file in &files {
            check_chain(&self.including, file, "include", at)?;
        }
        let documents = self.documents(&files, at)?;
        let size = scope
            .env
            .iter()
            .map(|(name, value)| NODE_BYTES + name.len() + value.len());
        self.state.charge(size.sum(), at)?;
        let mut env = scope.env.clone();
        if env_files.is_empty() {
            self.read_dotenv(&self.locate(&directory), &mut env)?;
        }
        self.read_variables(&env_files, &mut env, at)?;
        self.combine(
            documents,
            FileScope {
                directory: Some(&directory),
                env: &env,
            },
        )
    }

    pub fn apply_extends(
        &mut self,
        document: &mut ComposeNode,
        scope: FileScope<'_>,
    ) -> Result<()> {
        let mut walk = ExtendsWalk::default();
        let mut resolved = Vec::new();
        for (name, service) in document
            .entries_of("services")
            .filter(|(_, service)| service.has("extends"))
        {
            resolved.push((
                name.to_owned(),
                self.extended(document, name, scope, &service.location, &mut walk)
                    .map_err(|error| error.in_key(&format!("services.{name}.extends")))?,
            ));
        }
        if !resolved.is_empty() {
            document.section("services").make_map().extend(resolved);
        }
        Ok(())
    }

    /// Returns a service merged over its chain of base services.
    fn extended(
        &mut self,
        document: &ComposeNode,
        name: &str,
        scope: FileScope<'_>,
        at: &SourceLocation,
        walk: &mut ExtendsWalk,
    ) -> Result<ComposeNode> {
        let file = &document.location.file;
        let service = document.get_path(&["services", name]).ok_or_else(|| {
            at.error(
                ErrorKind::UndefinedReference,
                format!("cannot extend service `{name}`: {file} does not define it"),
            )
        })?;
        let mut service = self.state.copy(service, at)?;
        let Some(extends) = service
            .remove("extends")
            .filter(|extends| !extends.is_null())
        else {
            return Ok(service);
        };
        let link = format!("{file}:{name}");
        check_chain(&walk.chain, &link, "extends", at)?;
        walk.chain.push(link);
        let at = &extends.location;
        let target = extends
            .str_of("service")
            .ok_or_else(|| at.invalid("extends needs the key `service`"))?;
        let mut base = match extends.str_of("file").map(|path| scope.resolve(path)) {
            None => self.extended(document, target, scope, at, walk)?,
            Some(path) => {
                let directory = paths::parent(&path);
                let scope = FileScope {
                    directory: Some(&directory),
                    ..scope
                };
                let other = self.base_file(self.locate(&path), scope, at, walk)?;
                self.extended(&other, target, scope, at, walk)?
            }
        };
        walk.chain.pop();
        clear_tags(&mut base);
        base.location = service.location.clone();
        let tag = service.tag.take();
        merge(&mut base, service, SERVICE, &mut self.state)?;
        base.tag = tag;
        Ok(base)
    }

    fn base_file(
        &mut self,
        path: String,
        scope: FileScope<'_>,
        at: &SourceLocation,
        walk: &mut ExtendsWalk,
    ) -> Result<Rc<ComposeNode>> {
        if let Some(model) = walk.files.get(&path) {
            return Ok(model.clone());
        }
        let mut model = ComposeNode::new(crate::NodeValue::Null, SourceLocation::whole_file(&path));
        for mut document in self.documents(std::slice::from_ref(&path), at)? {
            document.retain(|key, _| key == "services");
            self.prepare(&mut document, scope)?;
            merge(&mut model, document, PROJECT, &mut self.state)?;
        }
        Ok(walk.files.entry(path).or_insert(Rc::new(model)).clone())
    }
}
