//! The submit page: a form for one command, and a form for any spec file.

mod compose;
mod problem;
mod request;
mod spec;
#[cfg(test)]
mod tests;
mod upload;

use askama::Template;
use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::routing::{get, post};
use prism_api::Op;
use serde_json::{Value, json};

use self::problem::Problem;
use self::request::SpecRequest;
use self::upload::SpecForm;
use super::deploy;
use super::workloads::finish_change;
use crate::ui::Layout;
use crate::{FormData, PageContext, PageError, PageResult};

/// The file name given to the parser. Without an extension, the content decides the format.
const SPEC_NAME: &str = "spec";

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/ui/submit", get(show).post(submit_spec))
        .route("/ui/submit/command", get(show).post(submit_command))
        .route("/ui/submit/text", post(decode_file))
}

#[derive(Default, Template)]
#[template(path = "submit/form.html")]
struct SubmitPage {
    command_url: String,
    spec_url: String,
    text_url: String,
    typed: FormData,
    spec: String,
    stack: String,
    lost_files: String,
    loses_data: bool,
    problems: Vec<Problem>,
}

impl SubmitPage {
    fn respond(mut self, cx: &PageContext, status: StatusCode) -> PageResult {
        self.command_url = cx.url("/ui/submit/command");
        self.spec_url = cx.url("/ui/submit");
        self.text_url = cx.url("/ui/submit/text");
        let namespace = cx.submission_namespace();
        let mut layout = Layout::new("Submit");
        if deploy::can_deploy(cx) {
            layout = layout.link("Deploy from Git", cx.url(deploy::FORM));
        }
        layout
            .subtitle(format!(
                "Runs in namespace {namespace}, unless the spec names another."
            ))
            .asset("css/submit.css")
            .asset("js/submit.js")
            .status(status)
            .render(cx, &self)
    }
}

/// Spares the server the parsing of files that the API would refuse anyway.
fn require_submitter(cx: &PageContext) -> Result<(), PageError> {
    let ops = [
        Op::JobSubmit,
        Op::SweepSubmit,
        Op::SandboxCreate,
        Op::ScheduleApply,
        Op::WorkloadApply,
    ];
    if ops.into_iter().any(|op| cx.can(op)) {
        return Ok(());
    }
    let error = PageError::invalid("this token cannot submit work; log in with a submitter token");
    Err(PageError {
        status: StatusCode::FORBIDDEN,
        ..error
    })
}

async fn show(cx: PageContext) -> PageResult {
    require_submitter(&cx)?;
    SubmitPage::default().respond(&cx, StatusCode::OK)
}

async fn submit_command(cx: PageContext, typed: FormData) -> PageResult {
    let request = SpecRequest::new(Op::JobSubmit, "/ui/jobs", &command_job(&typed));
    match request.send(&cx, false).await {
        Ok(submitted) => finish_change(&cx, submitted.warnings, submitted.url),
        Err(error) => {
            let page = SubmitPage {
                typed,
                problems: Problem::from_api(&error, ""),
                ..SubmitPage::default()
            };
            page.respond(&cx, form_status(&error))
        }
    }
}

/// The request body for the simple form. Empty fields take the API's defaults.
fn command_job(form: &FormData) -> Value {
    let field = |name: &str| form.text(name);
    let mut job = json!({"job": field("name").unwrap_or_else(|| "command".to_owned())});
    for name in ["command", "image"] {
        if let Some(text) = field(name) {
            job[name] = text.into();
        }
    }
    for name in ["cpu", "memory"] {
        if let Some(text) = field(name) {
            job["resources"][name] = text.into();
        }
    }
    if let Some(text) = field("tasks") {
        job["array"] = text
            .parse::<u64>()
            .map_or_else(|_| json!(text), Value::from);
    }
    job
}

async fn submit_spec(cx: PageContext, request: Request) -> PageResult {
    require_submitter(&cx)?;
    let _slot = crate::body::reserve_upload()?;
    let mut form = SpecForm::read(request).await?;
    let parse = move || (spec::prepare(&mut form), form);
    let (prepared, form) = prism_spawn::blocking(parse)
        .await
        .map_err(PageError::internal)?;
    let mut loses_data = false;
    let (status, mut problems) = match prepared {
        Err(problem) => (StatusCode::UNPROCESSABLE_ENTITY, vec![problem]),
        Ok(request) => match request.send(&cx, form.accepts_data_loss).await {
            Ok(submitted) => return finish_change(&cx, submitted.warnings, submitted.url),
            Err(error) => {
                loses_data = super::impact::refused_for(&error).is_some();
                (form_status(&error), Problem::from_api(&error, &form.text))
            }
        },
    };
    for problem in &mut problems {
        problem.quote(&form.text);
    }
    let page = SubmitPage {
        lost_files: crate::format::join(form.attachments.keys()),
        loses_data,
        spec: form.text,
        stack: form.stack,
        problems,
        ..SubmitPage::default()
    };
    page.respond(&cx, status)
}

/// Decodes a file for the editor. A browser would silently replace bytes that are not UTF-8.
async fn decode_file(cx: PageContext, request: Request) -> PageResult {
    require_submitter(&cx)?;
    let _slot = crate::body::reserve_upload()?;
    let mut form = SpecForm::read(request).await?;
    let body = match form.decode() {
        Ok(()) => json!({"text": form.text}),
        Err(problem) => json!({"error": problem.message}),
    };
    Ok(axum::Json(body).into_response())
}

fn form_status(error: &PageError) -> StatusCode {
    match error.status {
        StatusCode::BAD_REQUEST | StatusCode::NOT_FOUND => StatusCode::UNPROCESSABLE_ENTITY,
        status => status,
    }
}
