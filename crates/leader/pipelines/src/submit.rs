//! `POST /pipelines`: parses and admits all stages, and proposes the run.

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_gateway::resources::jobs;
use prism_gateway::service::{ApiError, ApiRequest, ApiResult, App, response, unexpected_reply};
use prism_spec::{PipelineSubmission, parse_pipeline_wire};
use prism_state::{DataFormat, NewPipelineRun, PipelineCommand, Reply, State, Submission};
use prism_types::{JobId, Name, PipelineId, Reason};

use crate::{admission, dry_run, routes};

pub(crate) async fn submit(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (reply, proposed) = match routes::first_reply(app, request).await? {
        Some(reply) => (reply, None),
        None => {
            // Large submissions are processed one at a time, until they are committed or rejected.
            let _turn = match request.body.len() > jobs::INLINE_PARSE_BYTES_MAX {
                true => Some(app.lock_submissions().await),
                false => None,
            };
            let new = prepare(app, request).await?;
            if request.query.flag("dry_run") {
                return response::json(&dry_run::predict(app, request, new).await?);
            }
            let id = new.id;
            let command = PipelineCommand::Submit(Box::new(new));
            (app.propose(request, command.into()).await?, Some(id))
        }
    };
    let Reply::OperationCreated { id } = reply else {
        return Err(unexpected_reply(&reply));
    };
    let mut view = routes::view_of(app, PipelineId(id)).await?;
    view.attached = proposed.is_some_and(|it| it != view.id);
    response::json(&view)
}

async fn prepare(app: &App, request: &ApiRequest) -> ApiResult<NewPipelineRun> {
    let (mut pipeline, digest) = parse(request).await?;
    let (visibility, mut namespace) = (request.visibility(), None::<Name>);
    for stage in &mut pipeline.stages {
        jobs::apply_query_namespace(&visibility, &mut stage.submission.spec.namespace)?;
        namespace = Some(stage.submission.spec.namespace.clone());
    }
    let namespace = namespace.unwrap_or_else(|| visibility.namespace());
    let check = |s: &State| {
        s.require_format(DataFormat::Turns, "pipelines")?;
        s.find_namespace(namespace.as_str(), &visibility).map(drop)
    };
    app.control.read(check).await?;
    jobs::check_memory(app).await?;
    admission::admit_stages(app, request, &mut pipeline.stages).await?;
    admission::admit_uploads(app, request, &namespace, &pipeline.stages).await?;
    let stages = pipeline.stages.into_iter().map(|stage| {
        let job = Submission {
            id: JobId::default(),
            spec: Arc::new(stage.submission.spec),
            blobs: stage.submission.blobs.into_iter().collect(),
            seed: 0,
        };
        (stage.cache, job)
    });
    let (ms, entropy) = app.control.new_id_parts();
    Ok(NewPipelineRun {
        id: PipelineId::new(ms, entropy),
        namespace,
        name: pipeline.name,
        git: pipeline.git,
        digest,
        ignores_cache: request.query.flag("ignore_cache"),
        stages: stages.collect(),
    })
}

/// Returns the pipeline and its digest. Admission changes the specs, so the digest comes first.
async fn parse(request: &ApiRequest) -> ApiResult<(PipelineSubmission, String)> {
    let body = request.body.clone();
    let parsed = prism_spawn::blocking(move || {
        parse_pipeline_wire(&body).map(|pipeline| {
            let digest = pipeline.digest();
            (pipeline, digest)
        })
    });
    Ok(parsed.await.map_err(|e| {
        let message = format!("the pipeline could not be read: {e}; nothing was changed");
        ApiError::new(Reason::Internal, message)
    })??)
}
