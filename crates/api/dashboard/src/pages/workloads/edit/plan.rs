//! Shows the plan of an edit, and applies the edit that the user has seen.

use askama::Template;
use axum::http::StatusCode;
use prism_api::{
    ApiRequest, DataImpactView, EditedWorkload, WorkloadEditBody, WorkloadEditPlan, routes,
};

use super::EditSession;
use super::draft::digest;
use super::secret::PendingSecret;
use crate::pages::impact::ACCEPT;
use crate::pages::workloads::{finish_change, values, workload_url};
use crate::ui::{Cell, Column, Table};
use crate::{PageContext, PageError, PageResult};

const SECRET_VALUE: &str = "secret_value";
/// The fields of the plan's page that do not come from the form.
const OWN_FIELDS: [&str; 4] = [SECRET_VALUE, ACCEPT, "step", "reviewed"];

#[derive(Template)]
#[template(path = "workloads/edit/plan.html")]
struct PlanPage<'a> {
    notice: Option<&'a str>,
    workloads: Vec<(&'a EditedWorkload, Table)>,
    plan: &'a WorkloadEditPlan,
    losses: Vec<String>,
    notes: Vec<String>,
    /// What the next deploy does to the edit. For an app, the API warns if it undoes it.
    outlook: &'static str,
    secret: Option<&'a PendingSecret>,
    /// The attached secrets that have a value already.
    existing: Vec<&'a String>,
    fields: Vec<(&'a str, &'a str)>,
    reviewed: String,
}

/// An edit with its current plan.
pub(super) struct Review<'a> {
    session: &'a EditSession,
    body: WorkloadEditBody,
    secret: Option<PendingSecret>,
    plan: WorkloadEditPlan,
}

/// Limits a request to the version of the workload that the form was checked against.
fn conditional<R>(
    session: &EditSession,
    request: ApiRequest<WorkloadEditBody, R>,
    body: &WorkloadEditBody,
) -> ApiRequest<WorkloadEditBody, R> {
    let view = &session.workload.view;
    let request = request
        .at(view.id.to_string())
        .json(body)
        .query("fit", true);
    request.header("if-match", view.tag().to_string())
}

impl<'a> Review<'a> {
    pub(super) async fn fetch(
        session: &'a EditSession,
        body: WorkloadEditBody,
        secret: Option<PendingSecret>,
    ) -> PageResult<Self> {
        let planned = WorkloadEditBody {
            pending_secrets: secret.as_ref().map(|it| vec![it.name.clone()]),
            ..body.clone()
        };
        let request = conditional(session, routes::WorkloadEditPlan, &planned);
        Ok(Self {
            plan: request.call(&session.cx).await?,
            session,
            body,
            secret,
        })
    }

    fn losses(&self) -> Vec<DataImpactView> {
        Vec::from_iter(self.plan.data_impact.iter().filter(|it| it.loss).cloned())
    }

    /// Identifies the consequences that can change while the workload stays the same.
    fn fingerprint(&self) -> String {
        let losses = Vec::from_iter(
            self.losses()
                .into_iter()
                .map(|it| (it.effect, it.kind, it.name)),
        );
        let secret = self.secret.as_ref().map(|it| (&it.name, &it.etag));
        digest(&serde_json::json!([losses, secret, self.plan.public]).to_string())
    }

    pub(super) fn page(&self, notice: Option<&str>) -> PageResult {
        let (session, plan) = (self.session, &self.plan);
        let harmless = Vec::from_iter(plan.data_impact.iter().filter(|it| !it.loss).cloned());
        let attached = self.body.attach_secrets.iter().flat_map(|it| it.values());
        let is_pending = |name: &&String| self.secret.as_ref().is_some_and(|it| it.name == **name);
        let page = PlanPage {
            notice,
            workloads: Vec::from_iter(
                plan.workloads
                    .iter()
                    .map(|it| (it, changes(&session.cx, it))),
            ),
            plan,
            losses: DataImpactView::lines(&self.losses()),
            notes: DataImpactView::lines(&harmless),
            outlook: match (&session.workload.view.stack, &session.workload.source.app) {
                _ if self.body == WorkloadEditBody::default() => "",
                (Some(_), _) => {
                    "The stack's later deploys keep this change, whatever its Compose file says."
                }
                (None, None) => {
                    "Applying the workload's file again replaces this change, so copy it into that file."
                }
                (None, Some(_)) => "",
            },
            secret: self.secret.as_ref(),
            existing: attached.filter(|name| !is_pending(name)).collect(),
            fields: Vec::from_iter(
                session
                    .draft
                    .fields()
                    .filter(|it| !OWN_FIELDS.contains(&it.0)),
            ),
            reviewed: self.fingerprint(),
        };
        session
            .layout("Review the change")
            .status(notice.map_or(StatusCode::OK, |_| StatusCode::CONFLICT))
            .render(&session.cx, &page)
    }

    pub(super) async fn apply(&self) -> PageResult {
        let (session, cx, draft) = (self.session, &self.session.cx, &self.session.draft);
        let (has_losses, value) = (!self.losses().is_empty(), draft.value(SECRET_VALUE));
        if draft.text("reviewed") != self.fingerprint() {
            return self.page(Some(
                "The plan has changed since you saw it, so nothing was applied.",
            ));
        } else if has_losses && !draft.is_set(ACCEPT) {
            return self.page(Some("This change loses data, so it needs your consent."));
        } else if self.secret.is_some() && value.is_empty() {
            return self.page(Some("Enter the secret's value."));
        }
        if let Some(secret) = &self.secret {
            secret.store(session, value).await?;
        }
        let request =
            conditional(session, routes::WorkloadEdit, &self.body).flag(ACCEPT, has_losses);
        let mut applied = request.call(cx).await.map_err(|error| match &self.secret {
            Some(secret) => PageError {
                message: format!(
                    "secret {} has its new value, but the workload was not updated: {}",
                    secret.name, error.message
                ),
                ..error
            },
            None => error,
        })?;
        let gaps = self.plan.workloads.iter().filter_map(|it| it.gap.clone());
        let mut seen = DataImpactView::lines(&self.plan.data_impact);
        seen.extend(gaps.chain(self.plan.warnings.clone()));
        applied.warnings.retain(|it| !seen.contains(it));
        finish_change(
            cx,
            applied.warnings,
            workload_url(cx, &applied.workload, ""),
        )
    }
}

fn changes(cx: &PageContext, workload: &EditedWorkload) -> Table {
    let columns = vec![
        Column::text("Setting"),
        Column::wide("Now"),
        Column::wide("After the change"),
    ];
    let label = format!("Changes of {}", workload.name);
    let mut table = Table::new(cx, label, columns).empty("No setting changes.");
    for change in values::shown(&workload.changes) {
        let sides = values::sides(change).map(|side| side.map_or_else(Cell::empty, Cell::code));
        table.row(
            &change.field,
            Vec::from_iter([Cell::text(&change.field)].into_iter().chain(sides)),
        );
    }
    table
}
