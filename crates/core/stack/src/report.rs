//! Collects the findings of a translation, so that all refusals are reported at once.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Name, Right};

use crate::field::{KeyField, KeyResult};
use crate::{KeyNote, KeyRefusal, PermissionNeed, SecretBytes, StackPermission};

#[derive(Default)]
pub(crate) struct StackReport {
    pub refusals: BTreeSet<KeyRefusal>,
    pub warnings: BTreeSet<KeyNote>,
    pub docker_reasons: BTreeSet<KeyNote>,
    /// Keys for which earlier versions selected Docker.
    pub former_docker_reasons: BTreeSet<KeyNote>,
    pub permissions: BTreeSet<PermissionNeed>,
    pub secrets: BTreeMap<String, SecretBytes>,
    pub volumes: BTreeMap<Name, String>,
    /// The services that have a relative bind.
    pub binding_services: BTreeSet<String>,
}

impl StackReport {
    pub fn record<T>(&mut self, result: KeyResult<T>) -> Option<T> {
        result.map_err(|refusal| self.refusals.insert(refusal)).ok()
    }

    pub fn refuse(&mut self, field: &KeyField<'_>, reason: impl Into<String>) {
        self.refusals.insert(field.note(reason));
    }

    pub fn warn(&mut self, field: &KeyField<'_>, message: impl Into<String>) {
        self.warnings.insert(field.note(message));
    }

    pub fn no_effect(&mut self, field: &KeyField<'_>, reason: &str) {
        self.warn(field, format!("has no effect: {reason}"));
    }

    /// Refuses every key of `table` that is not `known`.
    pub fn only(&mut self, table: &KeyField<'_>, known: &[&str]) {
        let unknown = table
            .settings()
            .into_iter()
            .filter(|field| !known.contains(&field.key));
        self.refusals
            .extend(unknown.map(|field| field.unsupported()));
    }

    pub fn need(&mut self, field: &KeyField<'_>, permission: StackPermission, effect: &str) {
        self.permissions.insert(PermissionNeed {
            note: field.note(effect),
            permission,
        });
    }

    pub fn formerly_needed_docker(&mut self, field: &KeyField<'_>) {
        self.former_docker_reasons.insert(field.note(
            "keeps this stack on the Docker engine; deploy with `--engine prism` to move it",
        ));
    }

    /// Treats the keys that once selected Docker as if they still did.
    pub fn stay_on_docker(&mut self) {
        for note in std::mem::take(&mut self.former_docker_reasons) {
            self.docker_reasons.insert(note.clone());
            self.permissions.insert(PermissionNeed {
                note,
                permission: StackPermission::Token(Right::Docker),
            });
        }
    }

    pub fn need_docker(&mut self, field: &KeyField<'_>) {
        self.docker_reasons
            .insert(field.note("needs the Docker engine"));
        self.need(
            field,
            StackPermission::Token(Right::Docker),
            "needs the Docker engine",
        );
    }
}
