//! Shows effects on stored data in confirmations, and asks before a change loses data.

use askama::Template;
use axum::Router;
use axum::response::IntoResponse;
use axum::routing::get;
use prism_api::{DataImpactPreview, DataImpactView, routes};

use crate::api::PageRequest;
use crate::ui::Layout;
use crate::{FormData, PageContext, PageError, PageResult};

/// The form field and API parameter that accepts a loss.
pub(super) const ACCEPT: &str = "accept_data_loss";
/// The fields of all forms that can ask for consent.
const REPEATED_FIELDS: [&str; 4] = ["revision", "etag", "replicas", "minutes"];

pub(crate) fn routes() -> Router {
    Router::new().route("/ui/data-impact", get(preview))
}

/// Responds with plain text, which a confirmation loads when it opens.
async fn preview(cx: PageContext) -> PageResult {
    let call = routes::DataImpactGet.forward(&cx, &["operation", "name"]);
    let preview: DataImpactPreview = call.call(&cx).await?;
    Ok(DataImpactView::lines(&preview.data_impact)
        .join("\n")
        .into_response())
}

#[derive(Template)]
#[template(path = "ui/data-loss.html")]
struct DataLossPage {
    lines: Vec<String>,
    /// The fields of the refused form.
    fields: Vec<(&'static str, String)>,
    url: String,
    back: String,
}

/// The effects that a request was refused for. `None` for any other error.
pub(super) fn refused_for(error: &PageError) -> Option<Vec<DataImpactView>> {
    serde_json::from_value(error.api.as_ref()?.details.get("data_impact")?.clone()).ok()
}

/// Offers to repeat a form that was refused because it would lose data. `name` is the entry of
/// the page `list` that the form belongs to.
pub(super) fn ask_consent(
    cx: &PageContext,
    form: &FormData,
    (list, name): (&str, &str),
    error: PageError,
) -> PageResult {
    let Some(entries) = refused_for(&error) else {
        return Err(error);
    };
    let fields = REPEATED_FIELDS
        .into_iter()
        .map(|name| (name, form.get(name).to_owned()));
    let page = DataLossPage {
        lines: DataImpactView::lines(&entries),
        fields: Vec::from_iter(fields.filter(|(_, value)| !value.is_empty())),
        url: cx.here(&[]),
        back: cx.url(&format!("{list}/{}", crate::urls::segment(name))),
    };
    Layout::new("This change would lose data")
        .status(error.status)
        .render(cx, &page)
}
