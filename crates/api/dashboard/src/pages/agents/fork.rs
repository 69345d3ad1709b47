//! Forks an agent from a turn, and shows the effects that resending the later messages repeats.

use askama::Template;
use axum::http::StatusCode;
use prism_api::agent::{AgentForked, AgentView, ForkBody, ForkPlan, LaterTurn, StepState};
use prism_api::{Op, routes};

use super::{agent_url, fetch_agent, send, subpage};
use crate::ui::{Cell, Column, Table};
use crate::{FormData, PageContext, PageError, PageResult, format};

#[derive(Template)]
#[template(path = "agents/fork.html")]
pub(super) struct ForkPage {
    form: FormData,
    error: Option<String>,
    original: String,
    agent_type: Option<String>,
    plan: ForkPlan,
    /// Set if there are later turns.
    effects: Option<Table>,
}

/// The address of the form, if the caller may fork the agent.
pub(super) fn url(cx: &PageContext, agent: &AgentView, turn: u64) -> Option<String> {
    let is_allowed =
        cx.can_in(Op::AgentFork, &agent.namespace) && cx.acts_as_owner(agent.owner.as_deref());
    (is_allowed && agent.parent.is_none())
        .then(|| agent_url(cx, agent, "/fork", &[("at", turn.to_string().as_str())]))
}

pub(super) async fn show(cx: PageContext) -> PageResult {
    let agent = fetch_agent(&cx).await?;
    let name = format!("{}-fork-{}", agent.name, agent.forks + 1);
    let form = FormData::default().with("name", Some(name));
    render(&cx, &agent, form, None).await
}

pub(super) async fn submit(cx: PageContext, form: FormData) -> PageResult {
    let agent = fetch_agent(&cx).await?;
    match create(&cx, &agent, &form).await {
        // The API returns the earlier fork of an equal request, which may have moved on since.
        Ok(forked) if !forked.created => {
            let name = &forked.agent.name;
            let problem = format!("the fork {name} already exists; choose another name");
            render(&cx, &agent, form, Some(PageError::invalid(problem))).await
        }
        Ok(forked) => cx.redirect(&agent_url(&cx, &forked.agent, "", &[])),
        Err(error) if error.status.is_client_error() => {
            render(&cx, &agent, form, Some(error)).await
        }
        Err(error) => Err(error),
    }
}

async fn create(cx: &PageContext, agent: &AgentView, form: &FormData) -> PageResult<AgentForked> {
    let body = request(form)?;
    routes::AgentFork
        .at(agent.id.to_string())
        .query("namespace", &agent.namespace)
        .exact_json(&body)
        .call(cx)
        .await
}

/// The value of the checkbox `consent` is that of the plan which the user saw.
pub(super) fn request(form: &FormData) -> PageResult<ForkBody> {
    let has_message = ["message", "subject"]
        .iter()
        .any(|field| !form.get(field).trim().is_empty());
    let consent: Option<String> = form.optional("consent")?;
    Ok(ForkBody {
        name: form.get("name").trim().to_owned(),
        at: Some(form.parse("at")?),
        message: has_message.then(|| send::message(form)).transpose()?,
        resend: consent.is_some().then_some(true),
        consent,
        keep_triggers: (!form.get("keep_triggers").is_empty()).then_some(true),
        ..ForkBody::default()
    })
}

async fn render(
    cx: &PageContext,
    agent: &AgentView,
    form: FormData,
    error: Option<PageError>,
) -> PageResult {
    let plan: ForkPlan = routes::AgentForkPlan
        .at(agent.id.to_string())
        .query("namespace", &agent.namespace)
        .maybe("at", cx.query("at"))
        .call(cx)
        .await?;
    let title = format!("Fork after turn {}", plan.at);
    let status = error.as_ref().map_or(StatusCode::OK, |error| error.status);
    let page = ForkPage {
        error: error.map(|error| format::capitalize(&error.message)),
        ..ForkPage::new(cx, agent, plan, form)
    };
    subpage(cx, agent, &title).status(status).render(cx, &page)
}

impl ForkPage {
    pub(super) fn new(cx: &PageContext, agent: &AgentView, plan: ForkPlan, form: FormData) -> Self {
        Self {
            form,
            error: None,
            original: agent.name.clone(),
            agent_type: agent.agent_type.clone(),
            effects: (!plan.turns.is_empty() || plan.missing_turns > 0)
                .then(|| effects(cx, &plan.turns)),
            plan,
        }
    }

    /// Consent does not carry over to a plan with other effects.
    fn has_consent(&self) -> bool {
        self.plan.consent.as_deref() == Some(self.form.get("consent"))
    }
}

fn effects(cx: &PageContext, turns: &[LaterTurn]) -> Table {
    let columns = vec![
        Column::text("Turn"),
        Column::text("Message or effect"),
        Column::text("Content"),
    ];
    let mut table = Table::new(cx, "Later messages and effects", columns);
    for turn in turns {
        let remarks = [
            turn.subject.clone(),
            turn.from.as_ref().map(|sender| format!("from {sender}")),
            turn.state.is_none().then(|| "in progress".to_owned()),
            (!turn.resent).then(|| "not resent".to_owned()),
            (!turn.complete).then(|| "some steps are not listed".to_owned()),
        ];
        let row = vec![
            Cell::count(turn.number),
            Cell::text("Message").note(format::join(remarks.iter().flatten())),
            Cell::optional(turn.preview.as_deref()),
        ];
        table.row(format!("later-{}", turn.number), row);
        for (index, effect) in turn.effects.iter().enumerate() {
            let state = match effect.state {
                StepState::Completed => String::new(),
                other => other.to_string(),
            };
            let row = vec![
                Cell::text(""),
                Cell::code(&effect.name).note(state),
                Cell::optional(effect.preview.as_deref()),
            ];
            table.row(format!("later-{}-{index}", turn.number), row);
        }
    }
    table
}
