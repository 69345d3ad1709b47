//! Edits a workload in two steps: a form for one group of settings, and then the plan.
//!
//! The plan's page repeats the form's fields, so applying reads them as reviewing did. Neither
//! page updates itself, and both are refused once the workload has changed.

mod draft;
mod forms;
mod plan;
mod secret;
#[cfg(test)]
mod tests;

use askama::Template;
use axum::http::StatusCode;
use prism_api::{Op, WorkloadEditBody};

use super::context::ManagedWorkload;
use super::workload_url;
use crate::ui::{Layout, Tabs};
use crate::{FormData, PageContext, PageError, PageResult, format};
use draft::Draft;

/// A group of settings that has a form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Section {
    Variables,
    Secrets,
    Hosts,
    Size,
    Volumes,
}

impl Section {
    pub(crate) const ALL: [Self; 5] = [
        Self::Variables,
        Self::Secrets,
        Self::Hosts,
        Self::Size,
        Self::Volumes,
    ];

    pub(super) fn slug(self) -> &'static str {
        match self {
            Self::Variables => "variables",
            Self::Secrets => "secrets",
            Self::Hosts => "hosts",
            Self::Size => "size",
            Self::Volumes => "volumes",
        }
    }

    pub(super) fn noun(self) -> &'static str {
        match self {
            Self::Hosts => "host names",
            other => other.slug(),
        }
    }

    /// The heading on the workload's page.
    pub(super) fn heading(self) -> String {
        match self {
            Self::Hosts => "Host names and ports".to_owned(),
            other => format::capitalize(other.noun()),
        }
    }

    /// The form's path below the workload's page.
    pub(crate) fn suffix(self) -> String {
        format!("/edit/{}", self.slug())
    }

    /// Whether the user could apply any change of this form.
    pub(crate) fn is_offered(self, cx: &PageContext, workload: &ManagedWorkload) -> bool {
        let view = &workload.view;
        let can_route = workload.source.may_add_routes && view.address.is_some();
        workload.allows(cx, Op::WorkloadEdit)
            && (self != Self::Hosts || can_route || !view.routes.is_empty())
    }

    fn of(cx: &PageContext) -> PageResult<Self> {
        let found = Self::ALL
            .into_iter()
            .find(|it| it.slug() == cx.param("section"));
        found.ok_or_else(|| PageError::not_found("Workloads have no such form."))
    }
}

#[derive(Template)]
#[template(path = "workloads/edit/form.html")]
struct FormPage {
    error: Option<PageError>,
    version: String,
    /// Rendered and escaped HTML.
    fields: String,
    back: String,
}

/// One request to a form's address.
struct EditSession {
    cx: PageContext,
    workload: ManagedWorkload,
    section: Section,
    draft: Draft,
}

impl EditSession {
    async fn open(cx: PageContext, form: FormData) -> PageResult<Self> {
        let (section, workload) = (Section::of(&cx)?, ManagedWorkload::fetch(&cx).await?);
        if !workload.allows(&cx, Op::WorkloadEdit) {
            let source = &workload.source;
            let why = source
                .edit_refusal
                .as_ref()
                .or(source.rights_refusal.as_ref());
            return Err(PageError::forbidden(
                why.map_or("you cannot edit this workload", String::as_str),
            ));
        }
        Ok(Self {
            cx,
            workload,
            section,
            draft: Draft::new(form),
        })
    }

    fn layout(&self, title: &str) -> Layout {
        let view = &self.workload.view;
        Layout::new(title)
            .crumb(&view.name, workload_url(&self.cx, view, ""))
            .asset("css/workloads.css")
    }

    /// The form with the current settings, except in the fields that the user has changed.
    fn form(&self, error: Option<PageError>) -> PageResult {
        let (cx, view) = (&self.cx, &self.workload.view);
        let offered = Section::ALL
            .into_iter()
            .filter(|it| it.is_offered(cx, &self.workload));
        let tabs = offered.fold(Tabs::new("Settings"), |tabs, it| {
            let url = workload_url(cx, view, &it.suffix());
            tabs.tab(format::capitalize(it.noun()), url, it == self.section)
        });
        let page = FormPage {
            error,
            version: self.workload.version(),
            fields: forms::render(self)?,
            back: workload_url(cx, view, ""),
        };
        self.layout(&format!("Edit {}", self.section.noun()))
            .tabs(tabs)
            .status_of(page.error.as_ref())
            .render(cx, &page)
    }

    async fn advance(&self) -> PageResult {
        if self.draft.text("version") != self.workload.version() {
            return Err(self.conflict());
        }
        let body = forms::read(self)?;
        let pending = secret::PendingSecret::find(self, &body).await?;
        if body == WorkloadEditBody::default() && pending.is_none() {
            return Err(PageError::invalid("the form has no changes"));
        }
        let review = plan::Review::fetch(self, body, pending).await?;
        match self.draft.text("step") {
            "apply" => review.apply().await,
            _ => review.page(None),
        }
    }

    fn conflict(&self) -> PageError {
        let message = format!(
            "workload {} was changed after you opened this form, so your edit was not applied. The form now has the new settings, together with your changes.",
            self.workload.view.name
        );
        PageError::conflict(message)
    }
}

pub(super) async fn show(cx: PageContext) -> PageResult {
    EditSession::open(cx, FormData::default()).await?.form(None)
}

pub(super) async fn submit(cx: PageContext, form: FormData) -> PageResult {
    let session = EditSession::open(cx, form).await?;
    if session.draft.text("step") == "back"
        && session.draft.text("version") == session.workload.version()
    {
        return session.form(None);
    }
    match Box::pin(session.advance()).await {
        Err(error) if error.status != StatusCode::UNAUTHORIZED => session.form(Some(error)),
        result => result,
    }
}
