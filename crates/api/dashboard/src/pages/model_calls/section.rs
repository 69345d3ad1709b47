//! The section of a work's page that shows its model spend, its budget and its latest calls.

use askama::Template;
use askama::filters::HtmlSafe;
use prism_api::{ModelBudgetView, routes};

use super::{budget, budget_url, list};
use crate::api::PageRequest;
use crate::ui::{Facts, Table};
use crate::{PageContext, PageResult, format};

const LATEST_CALLS: u32 = 5;

/// Renders as nothing for work that calls no models.
#[derive(Default, Template)]
#[template(path = "model_calls/section.html")]
pub(crate) struct ModelSection {
    summary: Option<Summary>,
    notices: Vec<String>,
    latest: Option<Table>,
}

struct Summary {
    totals: Facts,
    is_monthly: bool,
    calls_url: String,
    budget_url: Option<String>,
}

impl HtmlSafe for ModelSection {}

/// Returns `None` for work that calls no models. Only the leader is asked.
pub(crate) async fn fetch_budget(
    cx: &PageContext,
    work: &str,
) -> PageResult<Option<ModelBudgetView>> {
    let budget = match routes::ModelBudgetGet.at(work).optional(cx).await {
        // The cluster's data format is too old for model calls.
        Err(error) if error.status.as_u16() == 501 => None,
        result => result?,
    };
    Ok(budget.filter(|it| it.has_model_apis || it.calls > 0))
}

impl ModelSection {
    /// A failure becomes a notice, because the rest of the page does not depend on this section.
    pub(crate) async fn fetch(cx: &PageContext, work: &str) -> Self {
        let budget = fetch_budget(cx, work).await;
        Self::totals(cx, &budget).with_latest(cx, work).await
    }

    /// The section without any calls.
    pub(crate) fn totals(cx: &PageContext, budget: &PageResult<Option<ModelBudgetView>>) -> Self {
        let mut section = Self::default();
        match budget {
            Ok(None) => {}
            Ok(Some(budget)) => {
                let work = budget.work.as_str();
                section
                    .notices
                    .extend(budget::refusal(budget).map(str::to_owned));
                section.summary = Some(Summary {
                    totals: budget::facts(budget),
                    is_monthly: budget.monthly,
                    calls_url: cx.url_with("/ui/model-calls", &[("work", work)]),
                    budget_url: budget::can_change(cx, budget).then(|| budget_url(cx, work)),
                });
            }
            Err(error) => {
                let notice = format!("Cannot show the model budget: {}", error.message);
                section.notices.push(notice);
            }
        }
        section
    }

    /// Asks the nodes for the latest calls, if the work calls models.
    pub(crate) async fn with_latest(mut self, cx: &PageContext, work: &str) -> Self {
        if self.summary.is_none() {
            return self;
        }
        let request = routes::ModelCallList.query("work", work);
        match request.query("limit", LATEST_CALLS).call(cx).await {
            Ok(page) => {
                let notice = page.unavailable.or(page.notice);
                self.notices
                    .extend(notice.as_deref().map(format::capitalize));
                self.latest = Some(list::table(cx, &page.items, false));
            }
            Err(error) => {
                let notice = format!("Cannot show the latest calls: {}", error.message);
                self.notices.push(notice);
            }
        }
        self
    }
}
