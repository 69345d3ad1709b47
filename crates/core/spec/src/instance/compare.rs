//! Compares instance specs by meaning, to decide whether an apply needs a new revision.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::ImageConfig;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{InstanceSpec, KindSpec};
use crate::{WorkloadPolicy, wire};

/// One difference between two specs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldChange {
    /// The path of the field, such as `env.MODE`.
    pub field: String,
    /// The old value; `None` if the field was unset.
    pub from: Option<String>,
    /// The new value; `None` if the field is now unset.
    pub to: Option<String>,
}

impl InstanceSpec {
    /// Whether both specs run the same thing. File times, the order of unordered lists and volume
    /// sizes do not count.
    pub fn same_meaning(&self, other: &Self) -> bool {
        self == other || self.canonical() == other.canonical()
    }

    /// The changes that lead from `self` to `other`, sorted by field. Differences that
    /// [`Self::same_meaning`] ignores are omitted.
    pub fn changed_fields(&self, other: &Self) -> Vec<FieldChange> {
        differences(&self.flat_fields(), &other.flat_fields())
    }

    fn canonical(&self) -> Self {
        let mut spec = self.clone();
        let attached = &mut spec.attached;
        for volume in &mut attached.volumes {
            (volume.size, volume.keep, volume.managed) = (None, false, None);
        }
        for constraint in &mut attached.placement.constraints {
            sort_set(&mut constraint.values);
        }
        sort_set(&mut attached.placement.constraints);
        sort_set(&mut attached.network);
        sort_set(&mut attached.publish);
        sort_set(&mut attached.secrets);
        sort_set(&mut attached.volumes);
        sort_set(&mut attached.paths);
        sort_set(&mut attached.devices);
        sort_set(&mut attached.services);
        sort_set(&mut spec.service.ports);
        sort_set(&mut spec.service.depends_on);
        spec.service.networks.values_mut().for_each(sort_set);
        sort_set(&mut spec.options.tmpfs);
        sort_set(&mut spec.options.cap_add);
        sort_set(&mut spec.options.cap_drop);
        spec.options.extra_hosts.sort_by(|a, b| a.0.cmp(&b.0));
        spec.mounts.sort_by(|a, b| a.at.cmp(&b.at));
        if let KindSpec::Docker(docker) = &mut spec.kind {
            sort_set(&mut docker.host.devices);
            sort_set(&mut docker.host.group_add);
        }
        if let KindSpec::Vm(vm) = &mut spec.kind
            && let Some(login) = &mut vm.login
        {
            sort_set(&mut login.ssh_keys);
        }
        // The manifest's digest covers file times; `version` does not.
        for tree in &mut spec.project.trees {
            tree.sha256.clear();
            tree.beam_version = None;
        }
        spec.project.trees.sort_by(|a, b| a.at.cmp(&b.at));
        // The digest determines the settings, of which a later release may read more.
        if spec.resolved.image.is_some() {
            spec.resolved.image_config = ImageConfig::default();
        }
        spec
    }

    fn flat_fields(&self) -> BTreeMap<String, String> {
        let mut spec = self.canonical();
        let mut fields = BTreeMap::<String, String>::new();
        for tree in std::mem::take(&mut spec.project.trees) {
            let versions = fields.entry(format!("files.{}", tree.at)).or_default();
            versions.push_str(&tree.version);
        }
        for (key, version) in spec.annotations.iter().filter(|it| !it.1.is_empty()) {
            if let Some(at) = key.strip_prefix(crate::BIND_ANNOTATION) {
                fields.insert(format!("files.{at}"), version.clone());
            }
        }
        let mut written = wire::instance::fields(&spec);
        written.extend(spec.vm().into_iter().flat_map(wire::vm::plan_fields));
        for (name, value) in written
            .into_iter()
            .chain(wire::service::stack_fields(&spec))
        {
            flatten(name, value, &mut fields);
        }
        if let Some(image) = &spec.resolved.image {
            let origin = if spec.resolved.local_image {
                " (local)"
            } else {
                ""
            };
            fields.insert(
                "image.digest".to_owned(),
                format!("{}{origin}", wire::image(image)),
            );
        }
        if spec.resolved.public_only {
            fields.insert("private-network".to_owned(), "denied".to_owned());
        }
        for (name, updated) in &spec.resolved.secret_versions {
            fields.insert(format!("secrets.{name}"), format!("version {}", updated.0));
        }
        fields
    }
}

impl WorkloadPolicy {
    /// The changes that lead from `self` to `other`, sorted by field. `per_node` is left to the
    /// caller, because files write it as `replicas`.
    pub fn changed_fields(&self, other: &Self) -> Vec<FieldChange> {
        differences(&self.flat_fields(), &other.flat_fields())
    }

    fn flat_fields(&self) -> BTreeMap<String, String> {
        let mut written = wire::instance::policy_fields(self);
        written.insert("update".to_owned(), wire::instance::update(&self.update));
        written.insert("one_shot".to_owned(), json!(self.one_shot));
        let mut fields = BTreeMap::new();
        for (name, mut value) in written {
            if let Value::Array(items) = &mut value {
                sort_set(items);
            }
            flatten(name, value, &mut fields);
        }
        fields
    }
}

fn differences(old: &BTreeMap<String, String>, new: &BTreeMap<String, String>) -> Vec<FieldChange> {
    let fields: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    fields
        .into_iter()
        .map(|field| FieldChange {
            field: field.clone(),
            from: old.get(field).cloned(),
            to: new.get(field).cloned(),
        })
        .filter(|change| change.from != change.to)
        .collect()
}

fn sort_set<T: Serialize + PartialEq>(items: &mut Vec<T>) {
    items.sort_by_cached_key(|item| json!(item).to_string());
    items.dedup();
}

fn flatten(path: String, value: Value, fields: &mut BTreeMap<String, String>) {
    let text = match value {
        Value::Object(entries) => {
            for (key, value) in entries {
                flatten(format!("{path}.{key}"), value, fields);
            }
            return;
        }
        Value::String(text) => text,
        other => other.to_string(),
    };
    fields.insert(path, text);
}
