//! Derives a workload spec from the current one and the flags of `deploy`. Does no I/O.

use std::collections::BTreeSet;

use prism_spec::{WorkloadSpec, parse_workload_request};
use prism_types::Name;
use serde_json::{Value, json};

use super::args::SettingArgs;
use crate::exit::Failure;

/// Marks a workload as created by `deploy`, and identifies its directory.
pub(super) const ORIGIN_LABEL: &str = "deploy/origin";
const DEFAULT_PORT: u16 = 8000;
/// The preferred ports of an image that exposes several.
pub(super) const WEB_PORTS: [u16; 5] = [80, 8080, 8000, 3000, 5000];

/// A workload's request body, before its image is known. Choices that have no field are labels.
pub(super) struct DeploySettings {
    spec: Value,
    previous_port: Option<u16>,
    publish: Option<String>,
    route: Option<String>,
}

fn remove(table: &mut Value, key: &str) -> Option<Value> {
    table.as_object_mut()?.remove(key)
}

impl DeploySettings {
    pub(super) fn new(
        name: &Name,
        origin: &str,
        current: Option<Value>,
        flags: &SettingArgs,
    ) -> Result<Self, Failure> {
        let mut spec = current.unwrap_or_else(|| json!({"workload": name, "resources": {"memory": "512Mi"}, "update": {"min_healthy": "250ms"}}));
        let previous_port = spec["env"]["PORT"]
            .as_str()
            .and_then(|port| port.parse().ok());
        // A repeated ID would skip the change, and an omitted count keeps the current one.
        remove(&mut spec, "revision_id");
        if flags.replicas.is_some() || spec["replicas"].is_number() {
            spec["replicas"] = json!(flags.replicas);
        }
        spec["labels"][ORIGIN_LABEL] = json!(origin);
        for (field, value) in [("cpu", json!(flags.cpu)), ("memory", json!(flags.memory))] {
            if !value.is_null() {
                spec["resources"][field] = value;
            }
        }
        match flags.network.as_slice() {
            [] => {}
            [rule] => spec["network"] = json!(rule),
            rules => spec["network"] = json!(rules),
        }
        if let Some(command) = &flags.command {
            spec["command"] = json!((command != "auto").then(|| [
                "sh".to_owned(),
                "-c".to_owned(),
                prism_detect::start_script(command)
            ]));
        }
        let mut settings = Self {
            spec,
            previous_port,
            publish: flags.publish.clone(),
            route: flags.route.clone(),
        };
        settings.set_variables(flags)?;
        settings.remember("builder", flags.builder.as_deref());
        settings.remember("image", flags.image.as_deref());
        settings.remember("port", flags.port.map(|port| port.to_string()).as_deref());
        Ok(settings)
    }

    fn set_variables(&mut self, flags: &SettingArgs) -> Result<(), Failure> {
        let mut secrets = self.spec["secrets"].as_array().cloned().unwrap_or_default();
        for name in &flags.unset {
            remove(&mut self.spec["env"], name);
            secrets.retain(|secret| secret["name"] != *name && secret["env"] != *name);
            self.remember("port", (name == "PORT").then_some("auto"));
        }
        for name in &flags.secret {
            if !secrets.iter().any(|secret| secret["name"] == *name) {
                secrets.push(json!({"name": name}));
            }
        }
        self.spec["secrets"] = json!(secrets);
        for (name, value) in &flags.env {
            if name == "PORT" {
                value
                    .parse::<u16>()
                    .map_err(|_| Failure::usage(format!("PORT={value} is not a port")))?;
                self.remember("port", Some(value.as_str()));
            }
            self.spec["env"][name] = json!(value);
        }
        Ok(())
    }

    fn remember(&mut self, flag: &str, value: Option<&str>) {
        let label = format!("deploy/{flag}");
        match value {
            Some("auto") => drop(remove(&mut self.spec["labels"], &label)),
            Some(value) => self.spec["labels"][label] = json!(value),
            None => {}
        }
    }

    /// The value of a flag in this or an earlier deploy.
    pub(super) fn choice(&self, flag: &str) -> Option<&str> {
        self.spec["labels"][format!("deploy/{flag}")].as_str()
    }

    pub(super) fn command(&self) -> Option<&str> {
        self.spec["command"][2]
            .as_str()
            .filter(|_| self.spec["command"][1] == "-c")
    }

    /// Completes the spec. `exposed` holds the image's ports, such as `80/tcp`.
    pub(super) fn into_spec(
        mut self,
        image: &str,
        exposed: &[String],
        release: Option<&str>,
        is_local: bool,
    ) -> Result<WorkloadSpec, Failure> {
        let exposed = exposed
            .iter()
            .filter_map(|port| port.trim_end_matches("/tcp").parse::<u16>().ok());
        let chosen = self
            .choice("port")
            .and_then(|port| port.parse::<u16>().ok());
        let port = chosen
            .or(exposed.min_by_key(|port| (!WEB_PORTS.contains(port), *port)))
            .unwrap_or(DEFAULT_PORT);
        self.spec["image"] = json!(image);
        self.spec["env"]["PORT"] = json!(port.to_string());
        if release.is_some() || self.choice("release").is_some() {
            self.spec["update"]["before"] = json!(release);
            self.remember(
                "release",
                Some(if release.is_some() {
                    "Procfile"
                } else {
                    "auto"
                }),
            );
        }
        self.expose(port, is_local);
        let mut spec = parse_workload_request(self.spec.to_string().as_bytes(), &BTreeSet::new())?;
        let published = spec.policy.publish.iter_mut().map(|it| &mut it.inside);
        for inside in published.chain(spec.policy.routes.iter_mut().map(|it| &mut it.port)) {
            if Some(*inside) == self.previous_port {
                *inside = port;
            }
        }
        Ok(spec)
    }

    /// Either flag replaces all ports and routes, so that none stays open unnoticed.
    fn expose(&mut self, port: u16, is_local: bool) {
        let address = match (self.publish.as_deref(), &self.route) {
            (None, None) if self.previous_port.is_some() => return,
            (None, None) if is_local => Some("127.0.0.1:0"),
            (None, None) => Some("0.0.0.0:0"),
            (address, _) => address,
        };
        let route = self.route.as_deref().map(|url| {
            let tls = if url.starts_with("https://") {
                "auto"
            } else {
                "off"
            };
            let rest = url
                .trim_start_matches("https://")
                .trim_start_matches("http://");
            let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
            json!({"host": host, "path": format!("/{path}"), "port": port, "tls": tls})
        });
        self.spec["publish"] = json!(address.map(|address| format!("{address}:{port}")));
        self.spec["routes"] = json!(route);
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        flags: SettingArgs,
    }

    fn deploy(current: Option<&Value>, flags: &str, exposed: &str) -> Value {
        let flags = CommandLine::parse_from(format!("deploy {flags}").split_whitespace()).flags;
        let settings =
            DeploySettings::new(&"web".parse().unwrap(), "here", current.cloned(), &flags).unwrap();
        settings
            .into_spec("web:1", &[exposed.to_owned()], None, true)
            .unwrap()
            .to_request()
    }

    #[test]
    fn a_second_deploy_keeps_the_settings() {
        let flags = "--image host --command serve --port 81 -e A=b --secret key --memory 1Gi --network internet --publish 9000";
        let first = deploy(None, flags, "80/tcp");
        assert_eq!(first["publish"], json!(["127.0.0.1:9000:81"]));
        assert_eq!(deploy(Some(&first), "", "80/tcp"), first);
        assert_eq!(deploy(Some(&first), flags, "80/tcp"), first);
    }

    #[test]
    fn settings_can_be_removed() {
        let first = deploy(
            None,
            "--image host --command serve -e PORT=81 --secret key",
            "",
        );
        let flags = "--image auto --command auto --unset PORT --unset key";
        assert_eq!(deploy(Some(&first), flags, ""), deploy(None, "", ""));
    }

    #[test]
    fn traffic_follows_a_changed_port() {
        let first = deploy(None, "--publish 9000 --route a.example", "80/tcp");
        let second = deploy(Some(&first), "", "81/tcp");
        assert_eq!(second["publish"], json!(["127.0.0.1:9000:81"]));
        assert_eq!(second["routes"][0]["port"], 81);
    }

    #[test]
    fn a_route_closes_the_published_port() {
        let second = deploy(Some(&deploy(None, "", "")), "--route https://a.example", "");
        assert!(second["publish"].is_null());
        assert_eq!(second["routes"][0]["tls"], "auto");
    }
}
