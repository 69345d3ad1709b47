//! Recovers the volumes and VM disks of a restored cluster, and reports what is still missing.

use std::collections::BTreeSet;

use prism_api::{ClusterDataItem, ClusterDataReport};
use prism_gateway::cluster_data::DataResults;
use prism_state::{DataSubject, OperationKind, RestorePoint, State};
use prism_types::Rejection;

use crate::Backups;

pub(super) async fn recover(
    service: &Backups,
    point: &RestorePoint,
    report: &mut ClusterDataReport,
) -> Result<(), Rejection> {
    let control = &service.control;
    let names = |s: &State| Vec::from_iter(s.repositories().map(|it| it.name.clone()));
    for name in control.read(names).await {
        if let Err(error) = crate::catalog::read_all(service, &name).await {
            report.warnings.push(format!(
                "repository {name} may have newer backups, but cannot be read: {}",
                error.message
            ));
        }
    }
    let earlier = |s: &State| {
        Vec::from_iter(
            s.operations()
                .filter(|it| matches!(it.kind, OperationKind::Recover { .. }))
                .map(|it| it.id),
        )
    };
    let mut results = DataResults::default();
    results.wait(control, control.read(earlier).await).await?;
    results.forget_failures();
    let plan = control.read(State::plan_cluster_recovery).await;
    let started = results.request(control, plan, None).await?;
    results.wait(control, started).await?;
    results.add_to(report);
    control.read(|state| add_gaps(state, point, report)).await;
    Ok(())
}

fn add_gaps(state: &State, point: &RestorePoint, report: &mut ClusterDataReport) {
    for workload in state.workloads() {
        if let Some(lost) = state.lost_data_of_workload(workload) {
            let name = format!("workload {} ({})", workload.name, workload.namespace);
            report.items.push(ClusterDataItem::new(
                name,
                Err(format!("it waits for {}", lost.subject())),
            ));
        }
    }
    let newer = state
        .backups()
        .filter(|it| it.time > point.time && point.clusters.first() == Some(&it.cluster));
    for subject in BTreeSet::from_iter(newer.map(|it| &it.key.subject)) {
        if matches!(subject, DataSubject::Volume(key) if state.volume(key).is_none()) {
            report.warnings.push(format!("{subject} has a backup, but is not in the restored state; get it with `prismctl volume restore`"));
        }
    }
    report.warnings.push(
        "a backup has no tokens, logs, output files, or sandbox files and snapshots".to_owned(),
    );
}
