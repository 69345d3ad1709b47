//! Shared keys, with compare-and-set and watches.

use std::sync::Arc;

use prism_types::{Millis, Name};

use super::{Draft, Result, check_limit};
use crate::limits::{KEYS_MAX, SUBSCRIBERS_MAX};
use crate::name::check_name;
use crate::{
    KeyResult, KeyWrite, Record, RecordKey, SharedKey, StepRecord, StepResult, StepWait, Text,
};

impl Draft<'_> {
    pub fn get_key(&self, namespace: &Name, key: &Text) -> Result<KeyResult> {
        check_name("key", key)?;
        let (version, value) = match self.get(&RecordKey::Key(namespace.clone(), key.clone())) {
            Some(Record::Key(key)) => (key.version, Some(key.value.clone())),
            _ => (0, None),
        };
        Ok(KeyResult {
            ok: true,
            version,
            value,
        })
    }

    pub fn set_key(&mut self, namespace: &Name, write: &KeyWrite) -> Result<KeyResult> {
        let key = &write.key;
        let old = self.get_key(namespace, key)?;
        if write
            .if_version
            .is_some_and(|version| version != old.version)
        {
            return Ok(KeyResult { ok: false, ..old });
        }
        if let Some(value) = &write.value {
            if old.version == 0 {
                let count = self
                    .table
                    .namespaces
                    .get(namespace)
                    .map_or(0, |entry| entry.keys.len());
                check_limit(count, KEYS_MAX, "keys in a namespace", "delete unused keys")?;
                self.check_memory(namespace)?;
            }
            let version = match self.get(&RecordKey::KeyVersion) {
                Some(Record::KeyVersion(last)) => last + 1,
                _ => 1,
            };
            self.put(Record::KeyVersion(version));
            self.put(Record::Key(Arc::new(SharedKey {
                namespace: namespace.clone(),
                key: key.clone(),
                version,
                value: value.clone(),
                updated: self.now,
            })));
        } else {
            self.remove(RecordKey::Key(namespace.clone(), key.clone()));
        }
        let new = self.get_key(namespace, key)?;
        for step in self.table.watchers(namespace, key) {
            if let Some(StepWait::Key { after_version, .. }) = step.wait.as_deref()
                && SharedKey::has_changed(new.version, *after_version)
                && let Some(step) = self.still_waiting(step)
            {
                self.end_wait(step, Ok(StepResult::Key(Box::new(new.clone()))));
            }
        }
        self.check_warmed()?;
        Ok(new)
    }

    pub fn watch(
        &mut self,
        step: &mut StepRecord,
        key: &Text,
        after_version: u64,
        timeout: Option<Millis>,
    ) -> Result<()> {
        let namespace = self.agent(step.agent).namespace.clone();
        let current = self.get_key(&namespace, key)?;
        if SharedKey::has_changed(current.version, after_version) {
            self.conclude(step, Ok(StepResult::Key(Box::new(current))));
            return Ok(());
        }
        check_limit(
            self.table.watcher_count(&namespace, key),
            SUBSCRIBERS_MAX,
            "watchers of a key",
            "use several keys",
        )?;
        let wait = StepWait::Key {
            namespace,
            key: key.clone(),
            after_version,
        };
        self.start_wait(step, wait, timeout);
        Ok(())
    }
}
