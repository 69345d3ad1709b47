//! Builds a merge patch of an app's settings, for the flags of `deploy` and the dashboard's forms.

use prism_spec::{AppSettings, VolumePath};
use serde_json::{Map, Value, json};

use crate::{entries, sets_variable};

/// A patch, and the settings whose lists it extends.
#[derive(Debug)]
pub struct SettingsPatch<'a> {
    pub(crate) current: &'a AppSettings,
    fields: Map<String, Value>,
}

impl<'a> SettingsPatch<'a> {
    /// Starts an empty patch of `current`.
    pub fn new(current: &'a AppSettings) -> Self {
        Self {
            current,
            fields: Map::new(),
        }
    }

    /// Returns the patch.
    pub fn finish(self) -> AppSettings {
        AppSettings(self.fields)
    }

    /// The settings with the patch so far.
    pub(crate) fn result(&self) -> AppSettings {
        let mut result = self.current.clone();
        result.apply(&AppSettings(self.fields.clone()));
        result
    }

    /// Sets a field. `null` returns it to its default.
    pub fn set(&mut self, path: &[&str], value: impl Into<Value>) {
        let Some((last, parents)) = path.split_last() else {
            return;
        };
        let (mut table, mut current) = (&mut self.fields, Some(&self.current.0));
        for key in parents {
            current = current.and_then(|it| it.get(*key)?.as_object());
            let slot = table.entry(*key).or_insert_with(|| json!({}));
            if !slot.is_object() {
                // The patch has removed the table, so its earlier fields must not return.
                let earlier = current.into_iter().flat_map(Map::keys);
                *slot = Value::from_iter(earlier.map(|key| (key.clone(), Value::Null)));
            }
            table = slot.as_object_mut().expect("it is an object");
        }
        table.insert((*last).to_owned(), value.into());
    }

    /// Sets a field, if there is a value. `auto` selects the default.
    pub fn choose(&mut self, path: &[&str], value: Option<&str>) {
        if let Some(value) = value {
            self.set(path, (value != "auto").then_some(value));
        }
    }

    /// Replaces a list, unless `items` is empty.
    pub fn replace_list(&mut self, path: &[&str], items: &[String]) {
        if !items.is_empty() {
            self.set(path, items);
        }
    }

    /// Changes the entries of a top-level list.
    pub fn edit_list(&mut self, field: &str, edit: impl FnOnce(&mut Vec<Value>)) {
        let old = entries(self.fields.get(field).unwrap_or(self.current.get(field)));
        let mut new = old.clone();
        edit(&mut new);
        if new != old {
            self.set(&[field], (!new.is_empty()).then_some(new));
        }
    }

    /// Removes the variable or secret with this name, or the volume at this path.
    pub fn unset(&mut self, name: &str) {
        self.edit_list("secrets", |all| {
            all.retain(|it| !is_secret(it, name) && !sets_variable(it, name))
        });
        self.edit_list("volumes", |all| all.retain(|it| !is_volume(it, name)));
        self.set_variable(name, None);
    }

    /// Sets or removes an environment variable. `PORT` replaces the setting `port`.
    pub fn set_variable(&mut self, name: &str, value: Option<String>) {
        if name == "PORT" && self.current.get("port") != "none" {
            self.fields.entry("port").or_insert(Value::Null);
        }
        self.set(&["env", name], value);
    }

    /// Exposes a secret as an environment variable.
    pub fn add_secret(&mut self, name: &str) {
        self.edit_list("secrets", |all| add_unless(all, name, is_secret));
    }

    /// Keeps a path in a managed volume.
    pub fn add_volume(&mut self, path: &str) {
        self.edit_list("volumes", |all| {
            // Another spelling can turn a file into a directory.
            all.retain(|it| !it.is_string() || it == path || !is_volume(it, path));
            add_unless(all, path, is_volume);
        });
    }

    /// Adds a database server. `image` is an image's name, or `true` for the default.
    pub fn add_server(&mut self, name: &str, image: &Value) {
        match self.current.get("with")[name].is_object() {
            true if image.is_string() => self.set(&["with", name, "image"], image.clone()),
            true => {}
            false => self.set(&["with", name], image.clone()),
        }
    }

    /// Sets the program's port, which replaces the variable `PORT`.
    pub fn set_port(&mut self, port: Value) {
        self.set(&["port"], port);
        self.set(&["env", "PORT"], Value::Null);
    }

    /// Either argument replaces all ports and routes, so that none stays open unnoticed.
    pub fn expose(&mut self, node_address: Option<&str>, routes: &[String]) {
        if node_address.is_some() || !routes.is_empty() {
            let published =
                node_address.map(|it| vec![format!("{it}:{}", AppSettings::PORT_PLACEHOLDER)]);
            self.set(&["publish"], published);
            self.set(&["routes"], (!routes.is_empty()).then_some(routes));
        }
    }
}

/// Parses the port of a program, or `none`.
///
/// # Errors
/// Describes the expected value.
pub fn parse_port(text: &str) -> Result<Value, &'static str> {
    match text.parse::<u16>() {
        Ok(port @ 1..) => Ok(port.into()),
        _ if text == "none" => Ok(text.into()),
        _ => Err("expected a port from 1 to 65535, or none"),
    }
}

/// Parses a path to keep in a volume.
///
/// # Errors
/// Describes the expected value.
pub fn parse_volume_path(text: &str) -> Result<String, &'static str> {
    match text.starts_with('/') && !VolumePath::parse(text).at.contains(':') {
        true => Ok(text.to_owned()),
        false => Err("expected one path that starts with /"),
    }
}

pub(crate) fn is_secret(entry: &Value, name: &str) -> bool {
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
