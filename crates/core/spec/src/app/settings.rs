//! An app's settings, and the JSON merge patches (RFC 7396) that edit them.

use prism_types::{Bytes, Name};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// What an app's owner wants: workload fields as they were written, and `build`, `port`,
/// `processes` and `with`. The same type holds a patch, in which `null` removes a field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct AppSettings(pub Map<String, Value>);

impl From<AppSettings> for String {
    fn from(settings: AppSettings) -> Self {
        Value::Object(settings.0).to_string()
    }
}

impl TryFrom<String> for AppSettings {
    type Error = serde_json::Error;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        serde_json::from_str(&text).map(Self)
    }
}

impl AppSettings {
    /// Stands for the app's port in an entry of `publish`.
    pub const PORT_PLACEHOLDER: &str = "PORT";
    /// The memory limit of an app that states none.
    pub const MEMORY_LIMIT: Bytes = Bytes::mib(512);
    /// The memory that such an app reserves.
    pub const MEMORY_RESERVE: Bytes = Bytes::mib(32);

    /// The fields of a JSON object. Any other value has none.
    pub fn of(value: Value) -> Self {
        match value {
            Value::Object(fields) => Self(fields),
            _ => Self::default(),
        }
    }

    /// The workload fields that apply unless the settings state others.
    pub fn defaults() -> Self {
        Self::of(json!({
            "resources": {"memory": Self::MEMORY_LIMIT},
            "reserve": {"memory": Self::MEMORY_RESERVE},
            "update": {"min_healthy": "250ms"},
        }))
    }

    /// The start of the names of the secrets that Prism stores for an app.
    pub fn secret_prefix(app: &Name) -> String {
        format!("app.{app}.")
    }

    /// The add-on whose URL a secret of this name holds.
    pub fn addon_of_secret<'a>(app: &Name, secret: &'a str) -> Option<&'a str> {
        let addon = secret
            .strip_prefix(&Self::secret_prefix(app))?
            .strip_suffix(".url");
        addon.filter(|it| matches!(*it, "postgres" | "redis"))
    }

    /// The settings as a JSON object.
    pub fn to_value(&self) -> Value {
        Value::Object(self.0.clone())
    }

    /// A top-level field, or `null`.
    pub fn get(&self, field: &str) -> &Value {
        self.0.get(field).unwrap_or(&Value::Null)
    }

    /// Applies a patch. A table that becomes empty is removed.
    pub fn apply(&mut self, patch: &Self) {
        merge(&mut self.0, &patch.0);
    }

    /// The patch that turns these settings into `new`.
    #[must_use]
    pub fn patch_to(&self, new: &Self) -> Self {
        Self(difference(&self.0, &new.0))
    }

    /// Applies the difference between two expanded forms of these settings. A field that is stored in
    /// a short form, such as `health: /`, has no parts to edit, so it is replaced whole.
    pub fn apply_difference(&mut self, from: &Self, to: &Self) {
        let mut patch = from.patch_to(to);
        for (field, change) in &mut patch.0 {
            if change.is_object() && self.0.get(field).is_some_and(|it| !it.is_object()) {
                change.clone_from(to.get(field));
            }
        }
        self.apply(&patch);
    }

    /// The values that are not tables, by dotted path.
    pub fn leaves(&self) -> Vec<(String, &Value)> {
        let mut leaves = Vec::new();
        collect_leaves(&self.0, "", &mut leaves);
        leaves
    }
}

fn merge(fields: &mut Map<String, Value>, patch: &Map<String, Value>) {
    for (key, change) in patch {
        let new = match change {
            Value::Null => None,
            Value::Object(inner) => {
                let mut table = AppSettings::of(fields.get(key).cloned().unwrap_or_default()).0;
                merge(&mut table, inner);
                (!table.is_empty()).then_some(Value::Object(table))
            }
            other => Some(other.clone()),
        };
        match new {
            Some(value) => fields.insert(key.clone(), value),
            None => fields.shift_remove(key),
        };
    }
}

/// A removed table is removed field by field, so that the patch spares fields from other sources.
fn difference(old: &Map<String, Value>, new: &Map<String, Value>) -> Map<String, Value> {
    let (mut patch, empty) = (Map::new(), Map::new());
    for key in old.keys().chain(new.keys()) {
        let change = match (old.get(key), new.get(key)) {
            (old, new) if old == new => continue,
            (Some(Value::Object(old)), Some(Value::Object(new))) => difference(old, new).into(),
            (Some(Value::Object(old)), None) => difference(old, &empty).into(),
            (_, new) => new.cloned().unwrap_or_default(),
        };
        patch.insert(key.clone(), change);
    }
    patch
}

fn collect_leaves<'a>(
    fields: &'a Map<String, Value>,
    prefix: &str,
    leaves: &mut Vec<(String, &'a Value)>,
) {
    for (key, value) in fields {
        match value {
            Value::Object(inner) => collect_leaves(inner, &format!("{prefix}{key}."), leaves),
            _ => leaves.push((format!("{prefix}{key}"), value)),
        }
    }
}
