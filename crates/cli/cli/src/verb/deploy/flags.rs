//! Turns the flags of `deploy` and `env` into a patch of an app's settings.

use prism_app::{AddonKind, SettingsPatch};
use serde_json::{Value, json};

use super::args::{DeployBuildArgs, SettingArgs, VariableArgs};
use crate::exit::Failure;
use crate::verb::stack::read_variables;

impl VariableArgs {
    pub(super) fn add_to(&self, patch: &mut SettingsPatch<'_>) -> Result<(), Failure> {
        self.unset.iter().for_each(|name| patch.unset(name));
        let from_files = read_variables(&self.env_file)?;
        for (name, value) in from_files.into_iter().chain(self.env.iter().cloned()) {
            patch.set_variable(&name, Some(value));
        }
        Ok(())
    }
}

impl SettingArgs {
    pub(super) fn add_to(&self, patch: &mut SettingsPatch<'_>) -> Result<(), Failure> {
        for field in &self.reset {
            // The names of variables and labels can contain dots.
            let depth = if field.starts_with("env.") || field.starts_with("labels.") {
                2
            } else {
                3
            };
            patch.set(&Vec::from_iter(field.splitn(depth, '.')), Value::Null);
        }
        patch.choose(&["build", "builder"], self.builder.as_deref());
        patch.choose(&["build", "image"], self.image.as_deref());
        patch.choose(&["command"], self.command.as_deref());
        if let Some(port) = &self.port {
            patch.set_port(port.clone());
        }
        patch.expose(self.publish.as_deref(), &self.route);
        self.variables.add_to(patch)?;
        self.secret.iter().for_each(|name| patch.add_secret(name));
        self.volume.iter().for_each(|path| patch.add_volume(path));
        for name in &self.without {
            match AddonKind::named(name) {
                Some(_) => patch.set(&["with", name], Value::Null),
                None => patch.set(&["processes", name], false),
            }
        }
        for (name, image) in &self.with {
            patch.add_server(name, image);
        }
        patch.replace_list(&["network"], &self.network);
        if let Some(apis) = self.models.api_field()? {
            patch.set(&["model_apis"], apis);
        }
        for (name, value) in self.models.limits.fields() {
            patch.set(&["model_budget", name], value);
        }
        let sizes = [
            (&["replicas"][..], json!(self.replicas)),
            (&["resources", "cpu"], json!(self.cpu)),
            (&["resources", "memory"], json!(self.memory)),
            (&["health"], json!(self.health)),
            (&["login"], json!(self.login)),
        ];
        for (path, value) in sizes.into_iter().filter(|it| !it.1.is_null()) {
            patch.set(path, value);
        }
        Ok(())
    }
}

impl DeployBuildArgs {
    pub(super) fn add_to(&self, patch: &mut SettingsPatch<'_>) {
        if let Some(target) = &self.steps.target {
            patch.set(&["build", "target"], target.as_str());
        }
        for (name, value) in &self.steps.build_arg {
            patch.set(&["build", "args", name], value.as_str());
        }
        patch.replace_list(&["build", "secrets"], &self.build_secret);
        patch.replace_list(&["build", "network"], &self.build_network);
        if let Some(memory) = self.build_memory {
            patch.set(&["build", "memory"], json!(memory));
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use prism_spec::AppSettings;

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
            flags.settings.add_to(&mut patch).unwrap();
            flags.build.add_to(&mut patch);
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
