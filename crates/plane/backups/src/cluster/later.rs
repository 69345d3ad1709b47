//! Finds data that is newer than a restored state in other repositories and in new namespaces.

use std::collections::BTreeSet;

use prism_api::{ClusterDataItem, ClusterDataReport};
use prism_state::{BackupRecord, RepositoryLocation, RepositoryRecord, RestorePoint, State};
use prism_types::{Name, Rejection};

use super::volumes::later_backups;
use crate::Backups;

/// A repository and its encrypted credentials.
pub(super) type SealedRepository = (RepositoryRecord, Vec<u8>);

pub(super) fn repositories(state: &State) -> Vec<SealedRepository> {
    Vec::from_iter(state.repositories().map(|record| {
        let (namespace, secret) = RepositoryRecord::secret(&record.name);
        let sealed = state
            .secret(&namespace, &secret)
            .map(|it| Vec::from(&it.sealed[..]));
        (record.clone(), sealed.unwrap_or_default())
    }))
}

/// An unreadable repository is only a warning, because it may have been lost with the cluster.
pub(super) async fn search(
    service: &Backups,
    repositories: Vec<SealedRepository>,
    point: &RestorePoint,
    skipped: &BTreeSet<Name>,
    warnings: &mut Vec<String>,
) -> Vec<BackupRecord> {
    let mut all = Vec::new();
    for (record, sealed) in repositories {
        let name = &record.name;
        let listed = Box::pin(async {
            let credentials = service.unseal(name, &sealed).await?;
            let location = locate(service, record.location.clone()).await?;
            let locked = service.passphrase_access(&location, &credentials).await?;
            later_backups(service, &locked, name, point, skipped, warnings).await
        })
        .await;
        match listed {
            Ok(found) => all.extend(found),
            Err(error) => warnings.push(format!(
                "cannot search repository {name} for volumes that are newer than the state: {}",
                error.message
            )),
        }
    }
    all
}

/// If a directory's node is gone, its disk may be mounted at the same path on this server.
async fn locate(
    service: &Backups,
    mut location: RepositoryLocation,
) -> Result<RepositoryLocation, Rejection> {
    if let RepositoryLocation::Directory {
        node,
        path: Some(_),
    } = &mut location
    {
        let (old, server) = (node.to_string(), service.server_node().await?.to_string());
        let find = |s: &State| {
            s.find_node(&old)
                .or_else(|_| s.find_node(&server))
                .map(|it| it.record().name.clone())
        };
        *node = service.control.read(find).await?;
    }
    Ok(location)
}

/// These namespaces are not created, because no backup has their quotas and other settings.
pub(super) async fn report_new_namespaces(
    service: &Backups,
    point: &RestorePoint,
    report: &mut ClusterDataReport,
) {
    let names = |s: &State| BTreeSet::from_iter(s.namespaces().map(|(it, _)| it.name.clone()));
    let known = service.control.read(names).await;
    let all = service.control.read(repositories).await;
    let found = search(service, all, point, &known, &mut report.warnings).await;
    for subject in BTreeSet::from_iter(found.into_iter().map(|it| it.key.subject)) {
        if let Some(namespace) = subject.namespace() {
            let why = format!(
                "namespace {namespace} is newer than the restored state; create it, repeat this command, then run `prismctl volume restore`"
            );
            report
                .items
                .push(ClusterDataItem::new(subject.to_string(), Err(why)));
        }
    }
}
