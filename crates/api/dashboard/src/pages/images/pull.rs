//! The form that pulls an image from its registry.

use std::time::Duration;

use askama::Template;
use axum::Extension;
use prism_api::{ImagePull, Op, routes};

use super::LIST;
use super::slow_pulls::{PullOutcome, SlowPulls};
use crate::ui::Layout;
use crate::{FormData, PageContext, PageError, PageResult};

/// Long enough for a registry to refuse a name, and shorter than the usual timeout of a proxy.
const PULL_WAIT: Duration = Duration::from_secs(20);

#[derive(Default, Template)]
#[template(path = "images/pull.html")]
struct PullForm {
    form: FormData,
    error: Option<PageError>,
}

impl PullForm {
    fn respond(self, cx: &PageContext) -> PageResult {
        cx.require(Op::ImagePull)?;
        Layout::new("Pull an image")
            .subtitle(
                "Fetches the current version of a name. Nodes pull missing images by themselves.",
            )
            .status_of(self.error.as_ref())
            .render(cx, &self)
    }
}

pub(super) async fn blank_form(cx: PageContext) -> PageResult {
    PullForm::default().respond(&cx)
}

pub(super) async fn start(
    cx: PageContext,
    Extension(slow_pulls): Extension<SlowPulls>,
    form: FormData,
) -> PageResult {
    let body = ImagePull {
        name: form.text("image").unwrap_or_default(),
        node: form.text("node"),
    };
    let (request, own) = (routes::ImagePull.json(&body), cx.clone());
    // In a task of its own, the pull reaches every node even after this page has answered.
    let mut pull = prism_spawn::task(async move { request.call(&own).await });
    let Ok(joined) = tokio::time::timeout(PULL_WAIT, &mut pull).await else {
        let slot = slow_pulls.add(cx.caller().token, &body.name);
        prism_spawn::task(async move {
            let outcome = match pull.await.map_err(PageError::internal).flatten() {
                Ok(_) => PullOutcome::Completed,
                Err(error) => PullOutcome::Failed(error.message),
            };
            slot.get_or_init(|| outcome);
        });
        return cx.redirect(&cx.url_with(LIST, &[("pulling", &body.name)]));
    };
    match joined.map_err(PageError::internal)? {
        Ok(_) => cx.redirect(&cx.url(LIST)),
        Err(error) => {
            let error = Some(error);
            PullForm { form, error }.respond(&cx)
        }
    }
}
