//! Turns the flags of `deploy` and `env` into a patch of an app's settings.

use prism_app::{AddonKind, entries, sets_variable};
use prism_spec::{AppSettings, VolumePath};
use serde_json::{Map, Value, json};

use super::args::{DeployBuildArgs, SettingArgs, VariableArgs};
use crate::exit::Failure;
use crate::verb::stack::read_variables;

/// A patch, and the settings whose lists it extends.
pub(super) struct SettingsPatch<'a> {
    current: &'a AppSettings,
    fields: Map<String, Value>,
}

impl<'a> SettingsPatch<'a> {
    pub(super) fn new(current: &'a AppSettings) -> Self {
        Self {
            current,
            fields: Map::new(),
        }
    }

    pub(super) fn finish(self) -> AppSettings {
        AppSettings(self.fields)
    }

    fn set(&mut self, path: &[&str], value: impl Into<Value>) {
        let Some((last, parents)) = path.split_last() else {
            return;
        };
        let (mut table, mut current) = (&mut self.fields, Some(&self.current.0));
        for key in parents {
            current = current.and_then(|it| it.get(*key)?.as_object());
            let slot = table.entry(*key).or_insert_with(|| json!({}));
            if !slot.is_object() {
                // `--reset` has removed the table, so its earlier fields must not return.
                let earlier = current.into_iter().flat_map(Map::keys);
                *slot = Value::from_iter(earlier.map(|key| (key.clone(), Value::Null)));
            }
            table = slot.as_object_mut().expect("it is an object");
        }
        table.insert((*last).to_owned(), value.into());
    }

    /// Sets a field whose flag takes `auto` for the default.
    fn choose(&mut self, path: &[&str], flag: Option<&String>) {
        if let Some(value) = flag {
            self.set(path, (value != "auto").then_some(value.as_str()));
        }
    }

    fn replace_list(&mut self, path: &[&str], items: &[String]) {
        if !items.is_empty() {
            self.set(path, items);
        }
    }

    fn edit_list(&mut self, field: &str, edit: impl FnOnce(&mut Vec<Value>)) {
        let old = entries(self.fields.get(field).unwrap_or(self.current.get(field)));
        let mut new = old.clone();
        edit(&mut new);
        if new != old {
            self.set(&[field], (!new.is_empty()).then_some(new));
        }
    }

    pub(super) fn add_variables(&mut self, flags: &VariableArgs) -> Result<(), Failure> {
        for name in &flags.unset {
            self.edit_list("secrets", |all| {
                all.retain(|it| !is_secret(it, name) && !sets_variable(it, name))
            });
            self.edit_list("volumes", |all| all.retain(|it| !is_volume(it, name)));
            self.set_variable(name, None);
        }
        let from_files = read_variables(&flags.env_file)?;
        for (name, value) in from_files.into_iter().chain(flags.env.iter().cloned()) {
            self.set_variable(&name, Some(value));
        }
        Ok(())
    }

    fn set_variable(&mut self, name: &str, value: Option<String>) {
        if name == "PORT" && self.current.get("port") != "none" {
            self.fields.entry("port").or_insert(Value::Null);
        }
        self.set(&["env", name], value);
    }

    pub(super) fn add_settings(&mut self, flags: &SettingArgs) -> Result<(), Failure> {
        for field in &flags.reset {
            // The names of variables and labels can contain dots.
            let depth = if field.starts_with("env.") || field.starts_with("labels.") {
                2
            } else {
                3
            };
            self.set(&Vec::from_iter(field.splitn(depth, '.')), Value::Null);
        }
        self.choose(&["build", "builder"], flags.builder.as_ref());
        self.choose(&["build", "image"], flags.image.as_ref());
        self.choose(&["command"], flags.command.as_ref());
        self.add_exposure(flags);
        self.add_variables(&flags.variables)?;
        for name in &flags.secret {
            self.edit_list("secrets", |all| add_unless(all, name, is_secret));
        }
        for path in &flags.volume {
            self.edit_list("volumes", |all| {
                // Another spelling can turn a file into a directory.
                all.retain(|it| !it.is_string() || it == path || !is_volume(it, path));
                add_unless(all, path, is_volume);
            });
        }
        for name in &flags.without {
            match AddonKind::named(name) {
                Some(_) => self.set(&["with", name], Value::Null),
                None => self.set(&["processes", name], false),
            }
        }
        for (name, image) in &flags.with {
            match self.current.get("with")[name].is_object() {
                true if image.is_string() => self.set(&["with", name, "image"], image.clone()),
                true => {}
                false => self.set(&["with", name], image.clone()),
            }
        }
        self.replace_list(&["network"], &flags.network);
        if let Some(apis) = flags.models.api_field()? {
            self.set(&["model_apis"], apis);
        }
        for (name, value) in flags.models.limits.fields() {
            self.set(&["model_budget", name], value);
        }
        let sizes = [
            (&["replicas"][..], json!(flags.replicas)),
            (&["resources", "cpu"], json!(flags.cpu)),
            (&["resources", "memory"], json!(flags.memory)),
            (&["health"], json!(flags.health)),
            (&["login"], json!(flags.login)),
        ];
        for (path, value) in sizes.into_iter().filter(|it| !it.1.is_null()) {
            self.set(path, value);
        }
        Ok(())
    }

    /// Either of `--publish` and `--route` replaces all ports and routes, so that none stays open unnoticed.
    fn add_exposure(&mut self, flags: &SettingArgs) {
        if let Some(port) = &flags.port {
            self.set(&["port"], port.clone());
            self.set(&["env", "PORT"], Value::Null);
        }
        if flags.publish.is_some() || !flags.route.is_empty() {
            let published = flags
                .publish
                .as_ref()
                .map(|it| vec![format!("{it}:{}", AppSettings::PORT_PLACEHOLDER)]);
            self.set(&["publish"], published);
            self.set(
                &["routes"],
                (!flags.route.is_empty()).then(|| flags.route.clone()),
            );
        }
    }

    pub(super) fn add_build_options(&mut self, flags: &DeployBuildArgs) {
        if let Some(target) = &flags.steps.target {
            self.set(&["build", "target"], target.as_str());
        }
        for (name, value) in &flags.steps.build_arg {
            self.set(&["build", "args", name], value.as_str());
        }
        self.replace_list(&["build", "secrets"], &flags.build_secret);
        self.replace_list(&["build", "network"], &flags.build_network);
        if let Some(memory) = flags.build_memory {
            self.set(&["build", "memory"], json!(memory));
        }
    }
}

fn is_secret(entry: &Value, name: &str) -> bool {
    entry == name || entry["name"] == name
}

fn is_volume(entry: &Value, path: &str) -> bool {
    let at = entry.as_str().or(entry["at"].as_str());
    at.is_some_and(|at| VolumePath::parse(at).at == VolumePath::parse(path).at)
}

fn add_unless(all: &mut Vec<Value>, text: &str, is_same: fn(&Value, &str) -> bool) {
    if !all.iter().any(|it| is_same(it, text)) {
        all.push(text.into());
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        settings: SettingArgs,
        #[command(flatten)]
        build: DeployBuildArgs,
    }

    /// The settings after one deploy for each line of flags.
    fn after(deploys: &[&str]) -> Value {
        let mut settings = AppSettings::default();
        for flags in deploys {
            let flags = CommandLine::parse_from(format!("deploy {flags}").split_whitespace());
            let mut patch = SettingsPatch::new(&settings);
            patch.add_settings(&flags.settings).unwrap();
            patch.add_build_options(&flags.build);
            let patch = patch.finish();
            settings.apply(&patch);
        }
        settings.to_value()
    }

    const ALL: &str = "--image host --command serve --port 81 -e A=b --secret key --volume /data --with redis --target prod --build-arg K=V";

    #[test]
    fn a_second_deploy_keeps_the_settings_and_build_options() {
        assert_eq!(after(&[ALL])["build"]["target"], "prod");
        assert_eq!(after(&[ALL, ""]), after(&[ALL]));
        assert_eq!(after(&[ALL, ALL]), after(&[ALL]));
    }

    #[test]
    fn every_setting_can_be_removed() {
        let undo = "--image auto --command auto --unset PORT --unset A --unset KEY --unset /data/ --without redis --reset build.target --reset build.args.K";
        assert_eq!(after(&[ALL, undo]), json!({}));
    }

    #[test]
    fn a_reset_table_keeps_only_the_fields_of_the_same_command() {
        assert_eq!(
            after(&["-e A=1", "--reset env -e B=2"]),
            json!({"env": {"B": "2"}})
        );
    }

    #[test]
    fn a_model_limit_changes_alone() {
        let first = "--model-api openai --max-model-usd 5 --max-model-rate 60";
        assert_eq!(
            after(&[first, "--max-model-usd none"]),
            json!({"model_apis": [{"provider": "openai"}], "model_budget": {"calls_per_minute": 60}})
        );
    }

    #[test]
    fn a_login_outlasts_a_change_of_routes() {
        assert_eq!(
            after(&["--route a.example --login", "--route b.example"]),
            json!({"routes": ["b.example"], "login": "viewer"})
        );
    }

    #[test]
    fn routes_close_the_published_port() {
        let settings = after(&[
            "--publish 9000",
            "--route https://a.example --route b.example",
        ]);
        assert_eq!(
            settings,
            json!({"routes": ["https://a.example", "b.example"]})
        );
    }
}
