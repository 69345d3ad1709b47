//! Admits stages as jobs are admitted. Everything is checked, and images are pinned, at submission.
//! Volumes are created only when their stage starts, because a cached or blocked stage needs none.

use std::collections::BTreeSet;

use prism_gateway::resources::workloads::AdmissionMode;
use prism_gateway::resources::{contents, jobs};
use prism_gateway::service::{ApiError, ApiRequest, ApiResult, App};
use prism_spec::{JobSpec, NamedVolume, StageSubmission};
use prism_state::{OwnerRecord, PipelineRun, State};
use prism_types::{JobId, Name, Rights};

/// The owner that a run would have.
pub(crate) fn caller(state: &State, request: &ApiRequest) -> Option<OwnerRecord> {
    let caller = request.caller.as_ref()?;
    Some(OwnerRecord {
        token: caller.token,
        name: caller.name.as_str().into(),
        user: state.token(caller.token).and_then(|token| token.user),
        agent: None,
    })
}

/// Checks that the uploads of all stages are complete, and copies them to the other servers.
pub(crate) async fn admit_uploads(
    app: &App,
    request: &ApiRequest,
    namespace: &Name,
    stages: &[StageSubmission],
) -> ApiResult<()> {
    let projects = stages.iter().map(|it| &it.submission.spec.project);
    let trees = BTreeSet::from_iter(projects.flat_map(|it| contents::digests(it)));
    let trees = Vec::from_iter(trees);
    contents::check(app, namespace, &trees).await?;
    if request.query.flag("dry_run") {
        return Ok(());
    }
    contents::replicate(app, &request.effect, namespace, &trees, contents::COPY_WAIT).await
}

/// Checks each stage against the caller's rights and the nodes, and pins its image.
pub(crate) async fn admit_stages(
    app: &App,
    request: &ApiRequest,
    stages: &mut [StageSubmission],
) -> ApiResult<()> {
    let mut created = BTreeSet::new();
    for stage in stages {
        let spec = &mut stage.submission.spec;
        if let Err(mut error) = admit_stage(app, request, spec, &created).await {
            error.rejection.message = format!("stage {}: {}", spec.name, error.rejection.message);
            return Err(error.detail("stage", spec.name.as_str()));
        }
        let kept = (spec.attached.volumes.iter()).filter(|it| it.keep && it.size.is_some());
        created.extend(kept.map(|volume| volume.name.clone()));
    }
    Ok(())
}

/// `created` has the volumes that earlier stages create, which may not exist yet.
async fn admit_stage(
    app: &App,
    request: &ApiRequest,
    spec: &mut JobSpec,
    created: &BTreeSet<Name>,
) -> ApiResult<()> {
    let check = |s: &State| {
        s.check_stage_owner(caller(s, request).as_ref(), spec, app.control.now())?;
        Ok::<_, ApiError>(request.rights(s))
    };
    let rights = app.control.read(check).await?;
    let written = spec.attached.volumes.clone();
    let is_pending = |volume: &NamedVolume| volume.size.is_none() && created.contains(&volume.name);
    spec.attached.volumes.retain(|volume| !is_pending(volume));
    let token = request.caller.as_ref().map(|caller| caller.token);
    let (fit, mode) = (request.query.optional_flag("fit"), AdmissionMode::DryRun);
    jobs::admit_work(app, JobId::default(), spec, rights, token, fit, mode).await?;
    let mut admitted = std::mem::take(&mut spec.attached.volumes).into_iter();
    let all = written
        .into_iter()
        .filter_map(|volume| match is_pending(&volume) {
            true => Some(volume),
            false => admitted.next(),
        });
    spec.attached.volumes = all.collect();
    Ok(())
}

/// Finds or creates the volumes of the job `id`, with the rights that the run's owner has at this time.
pub(crate) async fn create_volumes(
    app: &App,
    run: &PipelineRun,
    id: JobId,
    spec: &mut JobSpec,
) -> ApiResult<()> {
    if spec.attached.volumes.is_empty() {
        return Ok(());
    }
    let token = run.owner.as_ref().map(|owner| owner.token);
    let check = |s: &State| {
        s.check_stage_owner(run.owner.as_ref(), spec, app.control.now())?;
        let held = token.and_then(|id| s.token(id));
        Ok::<_, ApiError>(held.map_or(Rights::ALL, |it| {
            s.permissions(it).rights_in(&run.namespace)
        }))
    };
    let rights = app.control.read(check).await?;
    let (image, mode) = (spec.image.clone(), AdmissionMode::Apply);
    jobs::admit_work(app, id, spec, rights, token, Some(false), mode).await?;
    // The cache has described the job with this image.
    spec.image = image;
    Ok(())
}
