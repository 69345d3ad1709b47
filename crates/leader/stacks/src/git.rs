//! Checks out the repository of a stack or app with the caller's rights.

use prism_api::GitRepository;
use prism_gateway::service::{ApiError, ApiResult};
use prism_project_source::{FailureKind, GitCheckout, GitRequest, GitUrl};
use prism_spec::GitSource;
use prism_state::missing_right;
use prism_types::{Right, Rights};

use crate::StackService;
use crate::background::LoadTask;
use crate::error::checkout_error;

/// The detail of an error that Git reported while fetching.
pub(crate) const FETCH_FAILED: &str = "fetch_failed";

/// Checks the caller's right to a checkout, and returns the repository's URL and ref.
pub(crate) fn locate(
    rights: Rights,
    repository: &GitRepository,
) -> ApiResult<(GitUrl, Option<String>)> {
    // Git follows redirects and submodules, so no check of the URL keeps it off private addresses.
    if !rights.contains(Right::Git) {
        return Err(ApiError::from(missing_right(
            Right::Git,
            "git: a checkout connects from the server's own network",
        ))
        .detail("field", "git"));
    }
    let (text, in_url) = prism_project_source::split_reference(&repository.url);
    if in_url.is_some() && repository.reference.is_some() {
        return Err(
            ApiError::invalid("git: the ref is given twice; remove #REF from the URL")
                .detail("field", "git"),
        );
    }
    let reference = repository.reference.as_deref().or(in_url);
    let url = GitUrl::parse(text).map_err(checkout_error)?;
    Ok((url, reference.map(str::to_owned)))
}

/// Blocks. The source lacks the files and profiles, which only the loader knows. `noun` starts the
/// names of its secrets.
pub(crate) fn fetch<B: Clone>(
    task: &LoadTask<B>,
    repository: &GitRepository,
    noun: &str,
) -> ApiResult<(GitCheckout, GitSource)> {
    let (url, reference) = locate(task.rights, repository)?;
    task.report(format!("fetching {url}"));
    let mut request = GitRequest::new(url, reference);
    request.host_access = task.may_use_host_paths();
    request.limits.cancel = task.cancel.clone();
    let checkout =
        prism_project_source::fetch(&request, &task.app.state::<StackService>().checkout_dir)
            .map_err(|error| match error.kind {
                FailureKind::Failed => checkout_error(error).detail(FETCH_FAILED, true),
                _ => checkout_error(error),
            })?;
    let source = GitSource {
        url: request.url.to_string(),
        reference: request.reference,
        commit: checkout.commit.clone(),
        request_secret: format!("{noun}.{}.git.request", task.key.name),
        webhook_secret: format!("{noun}.{}.git.webhook", task.key.name),
        ..GitSource::default()
    };
    Ok((checkout, source))
}

/// The invalid field of a request's `git`, and the reason.
pub(crate) fn body_problem(git: &GitRepository) -> Option<(&'static str, &'static str)> {
    let secret = git.webhook_secret.as_ref()?;
    let is_valid = (16..=256).contains(&secret.len()) && secret.trim() == secret.as_str();
    (!is_valid).then_some((
        "git.webhook_secret",
        "expected 16 to 256 bytes without surrounding spaces",
    ))
}
