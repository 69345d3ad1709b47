//! An image's configuration and its OCI form.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::BuildStep;

/// The label whose value is `host` if the image's layers go on the node's `/usr`.
pub const HOST_BASE_LABEL: &str = "dev.prism.base";

type JsonObject = Map<String, Value>;

/// The settings of an image. Empty values are unset.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageConfig {
    /// The CPU architecture, such as `amd64`.
    pub architecture: String,
    /// The variant of the architecture, such as `v8`.
    pub variant: String,
    /// `MAINTAINER`.
    pub author: String,
    /// Variables as `NAME=VALUE`, in order of definition.
    pub env: Vec<String>,
    /// `USER`.
    pub user: String,
    /// `WORKDIR`.
    pub workdir: String,
    /// `ENTRYPOINT`.
    pub entrypoint: Vec<String>,
    /// `CMD`.
    pub cmd: Vec<String>,
    /// `SHELL`.
    pub shell: Vec<String>,
    /// `LABEL`.
    pub labels: BTreeMap<String, String>,
    /// Ports such as `80/tcp`.
    pub exposed_ports: BTreeSet<String>,
    /// `VOLUME`.
    pub volumes: BTreeSet<String>,
    /// `STOPSIGNAL`.
    pub stop_signal: String,
    /// `HEALTHCHECK`.
    pub healthcheck: Option<HealthCheck>,
    /// The instructions after `ONBUILD`.
    pub on_build: Vec<String>,
    /// The instructions that created the image, oldest first.
    pub history: Vec<HistoryEntry>,
}

/// An image's health check. Times are in nanoseconds, and 0 selects the default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct HealthCheck {
    /// `NONE`, or `CMD` or `CMD-SHELL` followed by the command.
    pub test: Vec<String>,
    /// The time between checks.
    pub interval: u64,
    /// The time limit of one check.
    pub timeout: u64,
    /// The time after the start in which failures do not count.
    pub start_period: u64,
    /// The time between checks during the start period.
    pub start_interval: u64,
    /// The consecutive failures after which the container is unhealthy.
    pub retries: u32,
}

/// One instruction in an image's history.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HistoryEntry {
    /// The time in RFC 3339 format.
    pub created: Option<String>,
    /// The instruction.
    pub created_by: Option<String>,
    /// The author.
    pub author: Option<String>,
    /// A note from the builder.
    pub comment: Option<String>,
    /// The instruction added no layer.
    pub empty_layer: bool,
}

impl ImageConfig {
    /// Reads an OCI or Docker configuration blob.
    pub fn from_json(blob: &[u8]) -> Result<Self, serde_json::Error> {
        let image: JsonObject = serde_json::from_slice(blob)?;
        let config: JsonObject = field(&image, "config")?;
        let keys =
            |name: &str| field::<BTreeMap<String, Value>>(&config, name).map(BTreeMap::into_keys);
        Ok(Self {
            architecture: field(&image, "architecture")?,
            variant: field(&image, "variant")?,
            author: field(&image, "author")?,
            env: field(&config, "Env")?,
            user: field(&config, "User")?,
            workdir: field(&config, "WorkingDir")?,
            entrypoint: field(&config, "Entrypoint")?,
            cmd: field(&config, "Cmd")?,
            shell: field(&config, "Shell")?,
            labels: field(&config, "Labels")?,
            exposed_ports: keys("ExposedPorts")?.collect(),
            volumes: keys("Volumes")?.collect(),
            stop_signal: field(&config, "StopSignal")?,
            healthcheck: field(&config, "Healthcheck")?,
            on_build: field(&config, "OnBuild")?,
            history: field(&image, "history")?,
        })
    }

    /// Writes the configuration blob of an image with these layers. `created` is in RFC 3339 format.
    pub fn to_json(&self, diff_ids: &[String], created: Option<&str>) -> Vec<u8> {
        let config = json!({
            "User": self.user,
            "ExposedPorts": key_set(&self.exposed_ports),
            "Env": self.env,
            "Entrypoint": self.entrypoint,
            "Cmd": self.cmd,
            "Volumes": key_set(&self.volumes),
            "WorkingDir": self.workdir,
            "Labels": self.labels,
            "StopSignal": self.stop_signal,
            "Healthcheck": without_defaults(json!(self.healthcheck)),
            "OnBuild": self.on_build,
            "Shell": self.shell,
        });
        let mut image = without_defaults(json!({
            "created": created,
            "author": self.author,
            "architecture": self.architecture,
            "variant": self.variant,
            "os": "linux",
            "rootfs": { "type": "layers", "diff_ids": diff_ids },
            "history": self.history_json(diff_ids.len(), created),
        }));
        image["config"] = without_defaults(config);
        image.to_string().into_bytes()
    }

    /// Other tools require one entry for each layer, but a base can lack history and layers can be merged.
    fn history_json(&self, layers: usize, created: Option<&str>) -> Vec<Value> {
        let recorded = self
            .history
            .iter()
            .filter(|entry| !entry.empty_layer)
            .count();
        let mut history = vec![HistoryEntry::default(); layers.saturating_sub(recorded)];
        history.extend_from_slice(&self.history);
        for entry in history
            .iter_mut()
            .filter(|entry| !entry.empty_layer)
            .skip(layers)
        {
            entry.empty_layer = true;
        }
        // `docker history` needs a time in every entry.
        let created = created.unwrap_or("1970-01-01T00:00:00Z");
        for entry in &mut history {
            entry.created.get_or_insert_with(|| created.to_owned());
        }
        history
            .iter()
            .map(|entry| without_defaults(json!(entry)))
            .collect()
    }

    /// Records that a step added no layer.
    pub fn mark_empty(&mut self, step: &BuildStep) {
        if let Some(entry) = self.history.get_mut(step.history) {
            entry.empty_layer = true;
        }
    }

    /// The exposed TCP ports, in ascending order.
    pub fn tcp_ports(&self) -> Vec<u16> {
        let ports = self
            .exposed_ports
            .iter()
            .filter_map(|port| port.trim_end_matches("/tcp").parse::<u16>().ok());
        ports.collect::<BTreeSet<u16>>().into_iter().collect()
    }

    /// Reports whether the image descends from `FROM host`.
    pub fn has_host_base(&self) -> bool {
        self.labels
            .get(HOST_BASE_LABEL)
            .is_some_and(|base| base == "host")
    }
}

/// Reads a field that may be missing or null.
fn field<T: DeserializeOwned + Default>(
    object: &JsonObject,
    name: &str,
) -> Result<T, serde_json::Error> {
    match object.get(name) {
        None | Some(Value::Null) => Ok(T::default()),
        Some(value) => serde_json::from_value(value.clone()),
    }
}

fn key_set(keys: &BTreeSet<String>) -> JsonObject {
    keys.iter().map(|key| (key.clone(), json!({}))).collect()
}

fn without_defaults(mut object: Value) -> Value {
    let defaults = [
        Value::Null,
        json!(false),
        json!(0),
        json!(""),
        json!([]),
        json!({}),
    ];
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !defaults.contains(value));
    }
    object
}
