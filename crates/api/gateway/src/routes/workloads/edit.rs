//! The steps of an edit that are those of an apply. The service of stacks and apps has the
//! handlers, because an edit of their workloads also changes their records.

use std::collections::BTreeMap;

use prism_api::DataImpactView;
use prism_spec::{SettingEdit, WorkloadSpec};
use prism_state::{DataAction, ExpectedVersion, State, WorkloadRecord};
use prism_types::{TimeMs, WorkloadId};

use super::prepare::PreparedApply;
use super::{impact, own_files, preconditions, removed, revisions};
use crate::app::App;
use crate::handler::api_error::ApiResult;
use crate::handler::api_request::ApiRequest;

/// The workload that an edit starts from.
#[derive(Debug)]
pub struct EditTarget {
    /// Its record.
    pub record: WorkloadRecord,
    /// The spec of its current revision, with the resolved image.
    pub spec: WorkloadSpec,
}

/// Marks an apply as an edit of one version.
#[derive(Debug)]
pub(super) struct EditOrigin {
    pub id: WorkloadId,
    pub version: ExpectedVersion,
    /// For a stack's service, the edits that the stack keeps.
    pub kept: Option<Vec<SettingEdit>>,
}

impl EditTarget {
    /// Reads the workload, if it meets the request's conditions.
    pub fn read(state: &State, request: &ApiRequest, id: WorkloadId) -> ApiResult<Self> {
        let record = state.workload(id).ok_or_else(|| removed(id))?;
        preconditions::check(request, Some(record))?;
        Ok(Self {
            record: record.clone(),
            spec: revisions::current_spec(state, id).ok_or_else(|| removed(id))?,
        })
    }

    /// The workload's `ETag`.
    pub fn etag(&self) -> String {
        preconditions::tag_of(&self.record).to_string()
    }

    /// Admits `spec` as the successor of this version. `kept` is set for a stack's service.
    pub async fn prepare(
        &self,
        app: &App,
        request: &ApiRequest,
        (spec, kept): (WorkloadSpec, Option<Vec<SettingEdit>>),
        new_secrets: &BTreeMap<String, TimeMs>,
    ) -> ApiResult<PreparedApply> {
        let record = &self.record;
        let data_node = |s: &State| {
            let group = record.policy.colocate.as_ref();
            let shared = || s.colocation_node(&record.namespace, group?);
            record.data_nodes.values().next().copied().or_else(shared)
        };
        let mut prepared = PreparedApply::unchecked(app, request, spec);
        prepared.volume_node = app.control.read(data_node).await;
        prepared.edit = Some(EditOrigin {
            id: record.id,
            version: ExpectedVersion {
                revision: record.revision,
                version: Some(record.version),
            },
            kept,
        });
        prepared.check_derived(app, request, new_secrets).await
    }
}

/// Decides an edit without committing it. Returns its effects on data, and warnings about files.
pub async fn assess_edit(
    app: &App,
    request: &ApiRequest,
    prepared: &PreparedApply,
) -> ApiResult<(Vec<DataImpactView>, Vec<String>)> {
    let check = |s: &State| {
        prepared.dry_run(s, request, app.control.now())?;
        ApiResult::Ok(impact::of(s, &DataAction::Apply(&prepared.spec)))
    };
    let mut entries = app.control.read(check).await?;
    let files = own_files::impact(app, &[&prepared.spec], &[]).await;
    entries.extend(files.entries);
    Ok((entries, files.warnings))
}
