//! Combines the two sources of an app's settings: `prism.yaml`, and commands. The file wins while
//! it has a field. A value from a command is remembered, and applies again when the field leaves.

use std::collections::BTreeMap;

use prism_spec::AppSettings;
use serde_json::{Map, Value, json};

use crate::addon::{addon_images, pin_addon_images};
use crate::{entries, volumes};

/// The lists in which each entry has its own source. Any other list is one value.
const MERGED_LISTS: [&str; 2] = ["secrets", "volumes"];

/// An app's settings, with their sources.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourcedSettings {
    /// The settings in effect.
    pub settings: AppSettings,
    /// The last deployed file. Empty if the source had none.
    pub file: AppSettings,
    /// The values from commands, as of the last edit. Only those that the file hides are read,
    /// because any setting that differs from the file is from a command.
    pub manual: AppSettings,
    /// The image that each added server last had. A removed server returns with it, because its
    /// volume stays.
    pub server_images: BTreeMap<String, String>,
}

impl SourcedSettings {
    /// The result of a command that deploys no source.
    #[must_use]
    pub fn patched(&self, patch: &AppSettings) -> Self {
        let current = Self {
            manual: self.manual_values(),
            ..self.clone()
        };
        current.finish(patch, &self.settings)
    }

    /// The result of deploying a source with this file, followed by the flags in `patch`.
    #[must_use]
    pub fn deployed(&self, file: Option<&AppSettings>, patch: &AppSettings) -> Self {
        let (manual, file) = (self.manual_values(), file.cloned().unwrap_or_default());
        let mut settings = manual.clone();
        settings.apply(&file);
        for list in MERGED_LISTS {
            let (mut all, mut added) = (entries(file.get(list)), entries(manual.get(list)));
            added.retain(|it| all.iter().all(|other| entry_key(other) != entry_key(it)));
            if !added.is_empty() {
                all.extend(added);
                settings.0.insert(list.to_owned(), all.into());
            }
        }
        let merged = Self {
            settings,
            file,
            manual,
            server_images: self.server_images.clone(),
        };
        merged.finish(patch, &self.settings)
    }

    fn finish(mut self, patch: &AppSettings, previous: &AppSettings) -> Self {
        self.settings.apply(patch);
        self.server_images.extend(addon_images(previous));
        pin_addon_images(&mut self.settings, &self.server_images);
        self.server_images.extend(addon_images(&self.settings));
        // A patch repeats the file's entries in a list, so it does not show their source.
        let mut own = patch.clone();
        own.0.retain(|key, _| !MERGED_LISTS.contains(&key.as_str()));
        self.manual.apply(&own);
        self
    }

    /// The values in effect that the file did not set, and those that it hides.
    fn manual_values(&self) -> AppSettings {
        let mut manual = AppSettings(manual_fields(
            &self.settings.0,
            &self.file.0,
            &self.manual.to_value(),
        ));
        for list in MERGED_LISTS {
            let (in_file, hidden) = (entries(self.file.get(list)), entries(self.manual.get(list)));
            let source = |entry: Value| match in_file.contains(&entry) {
                true => hidden
                    .iter()
                    .find(|it| entry_key(it) == entry_key(&entry))
                    .cloned(),
                false => Some(entry),
            };
            let own = Vec::from_iter(
                entries(self.settings.get(list))
                    .into_iter()
                    .filter_map(source),
            );
            manual.apply(&AppSettings::of(
                json!({list: (!own.is_empty()).then_some(own)}),
            ));
        }
        let servers = self.file.get("with").as_object().into_iter();
        for name in servers.flat_map(Map::keys) {
            // The first patch removes the pinned image, which differs from the file but is from no command.
            for value in [Value::Null, self.hidden_server(name)] {
                manual.apply(&AppSettings::of(json!({"with": {name: value}})));
            }
        }
        manual
    }

    /// A server that both a command and the file have added. It gets the image that runs, because an
    /// earlier version may be unable to open its data.
    fn hidden_server(&self, name: &str) -> Value {
        let (current, mut hidden) = (
            &self.settings.get("with")[name],
            self.manual.get("with")[name].clone(),
        );
        if current.is_null() || hidden.is_null() {
            return Value::Null;
        }
        match (current.as_str().or(current["image"].as_str()), &mut hidden) {
            (Some(image), Value::Object(fields)) => {
                _ = fields.insert("image".to_owned(), image.into())
            }
            (Some(image), other) => *other = image.into(),
            (None, _) => {}
        }
        hidden
    }

    /// The settings from commands that are in effect, and that `new` has replaced with its file's values.
    pub fn replaced_by_file(&self, new: &Self) -> Vec<String> {
        let (before, after) = (values(&self.settings), values(&new.settings));
        let in_file = values(&new.file);
        let mut manual = values(&self.manual_values());
        manual.retain(|it| before.contains(it) && !after.contains(it));
        let is_from_file = |name: &String| {
            let mut applied = in_file.iter().filter(|it| after.contains(it));
            applied.any(|it| overlaps(&it.0, name))
        };
        manual
            .into_iter()
            .map(|it| it.0)
            .filter(is_from_file)
            .collect()
    }

    /// The settings that have left the file in `new`, and that stay because a command has set them too.
    pub fn kept_after_leaving_file(&self, new: &Self) -> Vec<String> {
        let has = |all: &[(String, Value)], name: &str| all.iter().any(|it| overlaps(&it.0, name));
        let (manual, in_file) = (values(&self.manual_values()), values(&new.file));
        let after = values(&new.settings);
        let earlier = values(&self.file).into_iter().map(|it| it.0);
        earlier
            .filter(|name| has(&manual, name) && has(&after, name) && !has(&in_file, name))
            .collect()
    }
}

fn manual_fields(
    current: &Map<String, Value>,
    file: &Map<String, Value>,
    hidden: &Value,
) -> Map<String, Value> {
    let field = |(key, value): (&String, &Value)| {
        let manual = match (value, file.get(key)) {
            (Value::Object(inner), Some(Value::Object(in_file))) => {
                match manual_fields(inner, in_file, &hidden[key]) {
                    own if !own.is_empty() => own.into(),
                    // The file's table may hide a short form, such as `health: /`.
                    _ if !hidden[key].is_object() => hidden[key].clone(),
                    _ => Value::Null,
                }
            }
            (_, Some(in_file)) if in_file == value => hidden[key].clone(),
            _ => value.clone(),
        };
        (!manual.is_null()).then(|| (key.clone(), manual))
    };
    current.iter().filter_map(field).collect()
}

/// Identifies an entry of a merged list: a volume's mount path, or a secret's name.
fn entry_key(entry: &Value) -> Option<String> {
    volumes::mount_path(entry).or_else(|| entry["name"].as_str().map(str::to_owned))
}

/// Every value that has a source of its own, with its name for messages.
fn values(settings: &AppSettings) -> Vec<(String, Value)> {
    let mut all = Vec::new();
    for (path, value) in settings.leaves() {
        if MERGED_LISTS.contains(&path.as_str()) {
            let name = |it: &Value| format!("{} in {path}", entry_key(it).unwrap_or_default());
            all.extend(entries(value).into_iter().map(|it| (name(&it), it)));
        } else {
            all.push((path, value.clone()));
        }
    }
    all
}

/// Whether two dotted paths are equal, or one is a field of the other.
fn overlaps(one: &str, other: &str) -> bool {
    let (one, other) = (format!("{one}."), format!("{other}."));
    one.starts_with(&other) || other.starts_with(&one)
}
