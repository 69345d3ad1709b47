//! Fails an app's release command that has written a database outside volumes. That database is
//! deleted with the command's instance, so the app would start without the migration.

use prism_driver::ObservedRun;
use prism_lifecycle::{Input, SavedInstance};
use prism_spec::{InstanceSpec, VolumePath};
use prism_types::{InstanceId, LateFailure, OwnDatabase};

use super::InstanceExecutor;
use crate::staging::inheritance;

fn is_release_command(record: &SavedInstance) -> bool {
    record.spec.runs_app_code() && record.replica.is_some_and(|it| it.is_hook)
}

impl InstanceExecutor {
    /// Takes over the successful exit of a release command. Returns false for anything else.
    pub(super) fn hold_release_exit(&self, id: InstanceId, run: &ObservedRun) -> bool {
        let (ObservedRun::Exited(report), Some(record)) = (run, self.manager.record(id)) else {
            return false;
        };
        if report.failure().is_some() || !is_release_command(record) {
            return false;
        }
        let (mut report, spec) = (report.clone(), record.spec.clone());
        let (shared, inbox) = (self.shared.clone(), self.inbox.clone());
        prism_spawn::task(async move {
            let survey = move || inheritance::survey(&shared, id, Vec::new()).ok().flatten();
            let files = prism_spawn::blocking(survey).await.ok().flatten();
            if let Some(database) = files.iter().flat_map(|it| &it.databases).next() {
                report.fail_late(LateFailure::Unusable, &describe(database, &spec));
            }
            let run = ObservedRun::Exited(report);
            inbox.input(Input::Observed { id, run });
        });
        true
    }
}

fn describe(database: &OwnDatabase, spec: &InstanceSpec) -> String {
    let fix = match VolumePath::for_database(database, spec) {
        Some(path) => format!("deploy with --volume {path}"),
        None => "move it to a directory of its own, and keep that with --volume".to_owned(),
    };
    format!(
        "it wrote the {} database {} outside volumes, where the app cannot read it; {fix}",
        database.kind.name(),
        database.path
    )
}
