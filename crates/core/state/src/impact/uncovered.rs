//! Finds the data that workloads write and that no backup can include.

use std::collections::BTreeSet;
use std::path::Path;

use prism_types::VolumeAccess;
use prism_types::{Condition, ConditionKind};

use super::mounts::{MountSource, MountedData};
use crate::{BackupScope, State, WorkloadRecord};

/// Lists the mount points whose data needs no backup by Prism, separated by commas.
const EXTERNAL_LABEL: &str = "backup/external";
/// The most directories that one message names.
const NAMED_MAX: usize = 3;

impl State {
    /// One warning for each workload in `scope` that writes data which backups leave out. The
    /// schedule of one volume promises nothing else, and so has none.
    pub fn uncovered_data(&self, scope: &BackupScope) -> Vec<String> {
        let members = self.workloads().filter(|it| self.is_in_scope(it, scope));
        Vec::from_iter(members.filter_map(|it| {
            let problem = self.describe_uncovered(it)?;
            Some(format!("workload {} ({}) {problem}", it.name, it.namespace))
        }))
    }

    pub(crate) fn uncovered_data_conditions(&self) -> Vec<Condition> {
        let mut scopes = Vec::from_iter(self.backup_policies().map(|it| &it.scope));
        scopes.retain(|it| !matches!(it, BackupScope::Subject(_)));
        let covered = self
            .workloads()
            .filter(|it| scopes.iter().any(|scope| self.is_in_scope(it, scope)));
        Vec::from_iter(covered.filter_map(|it| {
            let message = format!("this workload {}", self.describe_uncovered(it)?);
            let key = ConditionKind::BackupIncomplete.of(it.name.as_str());
            Some(key.in_namespace(&it.namespace).warning(message))
        }))
    }

    fn is_in_scope(&self, workload: &WorkloadRecord, scope: &BackupScope) -> bool {
        match scope {
            BackupScope::Subject(_) => false,
            BackupScope::Stack(namespace, name) => {
                workload.namespace == *namespace
                    && self
                        .origin_stack(workload)
                        .is_some_and(|it| it.name == *name)
            }
            BackupScope::Cluster => true,
        }
    }

    fn describe_uncovered(&self, workload: &WorkloadRecord) -> Option<String> {
        let spec = self
            .workload_spec(workload.id)
            .filter(|_| !workload.deleting)?;
        let listed = spec.labels.get(EXTERNAL_LABEL).map_or("", String::as_str);
        let is_external = |at: &str| {
            listed
                .split(',')
                .any(|it| Path::new(it.trim()) == Path::new(at))
        };
        let mut found = BTreeSet::new();
        for data in MountedData::all(self, workload) {
            if !is_external(data.mount.at) {
                found.extend(self.unmanaged_source(&data).map(|it| (data.mount.at, it)));
            }
        }
        let named = || found.iter().take(NAMED_MAX);
        let mut sources = Vec::from_iter(named().map(|it| it.1.as_str())).join(", ");
        if found.len() > NAMED_MAX {
            sources += &format!(" and {} more", found.len() - NAMED_MAX);
        }
        let points = Vec::from_iter(named().map(|it| it.0)).join(",");
        (!found.is_empty()).then(|| {
            format!(
                "writes to {sources}, which backups do not include; use a managed volume, or back it up yourself and add the label {EXTERNAL_LABEL}={points}"
            )
        })
    }

    fn unmanaged_source(&self, data: &MountedData<'_>) -> Option<String> {
        match data.mount.source {
            MountSource::HostPath(path) if !is_temporary(path) => {
                Some(data.mount.source.describe())
            }
            MountSource::Named(name, _) if data.mount.managed.is_none() => {
                let offers = &self.node(data.node)?.record().offers.volumes;
                let (_, access) = offers.iter().find(|it| it.0.as_str() == name)?;
                (*access != VolumeAccess::ReadOnly).then(|| format!("offered directory {name}"))
            }
            _ => None,
        }
    }
}

/// Sockets and the host's shared scratch and log directories hold no data of the workload. A
/// directory below one of those may.
fn is_temporary(path: &Path) -> bool {
    let shared = ["/tmp", "/var/tmp", "/var/cache", "/var/log"];
    shared.iter().any(|it| path == Path::new(it))
        || path
            .extension()
            .is_some_and(|it| it == "sock" || it == "socket")
}
