//! Checks out a stack's repository with the caller's rights.

use prism_api::GitRepository;
use prism_checkout::{CheckoutError, FailureKind, GitCheckout, GitRequest, GitUrl};
use prism_spec::GitSource;
use prism_state::missing_right;
use prism_types::{Reason, Right};

use super::background::LoadTask;
use crate::handler::api_error::{ApiError, ApiResult};

/// Blocks. The source lacks the files and profiles, which only the loader knows.
pub(super) fn fetch(
    task: &LoadTask,
    repository: &GitRepository,
) -> ApiResult<(GitCheckout, GitSource)> {
    // Git follows redirects and submodules, so no check of the URL keeps it off private addresses.
    if !task.rights.contains(Right::Git) {
        return Err(ApiError::from(missing_right(
            Right::Git,
            "git: a checkout connects from the server's own network",
        ))
        .detail("field", "git"));
    }
    let (text, in_url) = prism_checkout::split_reference(&repository.url);
    if in_url.is_some() && repository.reference.is_some() {
        return Err(
            ApiError::invalid("git: the ref is given twice; remove #REF from the URL")
                .detail("field", "git"),
        );
    }
    let reference = repository
        .reference
        .as_deref()
        .or(in_url)
        .map(str::to_owned);
    let url = GitUrl::parse(text)?;
    task.report(format!("fetching {url}"));
    let mut request = GitRequest::new(url, reference);
    request.host_access = task.may_use_host_paths();
    request.limits.cancel = task.cancel.clone();
    let checkout = prism_checkout::fetch(&request, &task.app.config.checkout_dir)?;
    let source = GitSource {
        url: request.url.to_string(),
        reference: request.reference,
        commit: checkout.commit.clone(),
        request_secret: format!("stack.{}.git.request", task.key.name),
        webhook_secret: format!("stack.{}.git.webhook", task.key.name),
        ..GitSource::default()
    };
    Ok((checkout, source))
}

impl From<CheckoutError> for ApiError {
    fn from(error: CheckoutError) -> Self {
        let reason = match error.kind {
            FailureKind::Forbidden => Reason::Forbidden,
            FailureKind::MissingProgram => Reason::Unsupported,
            FailureKind::TimedOut => Reason::Timeout,
            FailureKind::Cancelled => Reason::Cancelled,
            FailureKind::Io => Reason::Internal,
            _ => Reason::Invalid,
        };
        Self::new(reason, error.message)
    }
}
