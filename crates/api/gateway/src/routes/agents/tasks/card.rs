//! Describes a type that is served over A2A, to anyone.

use axum::body::Body;
use axum::http::Response;
use prism_agents::AgentType;
use prism_api::agent::{A2aSettingsView, AgentTypeCard, AgentTypeView, Json};
use prism_state::State;

use crate::app::App;
use crate::handler::api_error::ApiResult;
use crate::handler::api_request::ApiRequest;
use crate::handler::response;
use crate::routes::agents::{missing, path_text};

/// A type's A2A settings. The URL is only a path; see [`with_public_url`].
pub(crate) fn settings(of: &AgentType) -> Option<A2aSettingsView> {
    let a2a = of.listing.a2a.as_ref()?;
    Some(A2aSettingsView {
        url: format!("/a2a/{}/{}", of.namespace, of.name),
        raw: a2a.raw,
        files: a2a.files.clone(),
    })
}

fn complete_url(app: &App, settings: &mut A2aSettingsView) {
    if let Some(base) = app.config.frontends.iter().find_map(|it| it.public_url()) {
        settings.url.insert_str(0, base.trim_end_matches('/'));
    }
}

pub(crate) fn with_public_url(app: &App, mut view: AgentTypeView) -> AgentTypeView {
    if let Some(settings) = &mut view.a2a {
        complete_url(app, settings);
    }
    view
}

/// Every failure is the same, so that the route reveals no other namespace or type.
pub(crate) async fn get(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let name = path_text(request, "name");
    let namespace = request.query.text("namespace").unwrap_or("default");
    let served = |s: &State| {
        let of = s
            .agents()
            .type_named(&namespace.parse().ok()?, &name.parse().ok()?)?;
        Some((of.clone(), settings(of).filter(|_| !of.deleting)?))
    };
    let found = app.control.read(served).await;
    let (of, mut a2a) = found.ok_or_else(|| missing("A2A agent", name))?;
    complete_url(app, &mut a2a);
    let methods = app.agents().type_methods(&of).await?;
    response::json(&AgentTypeCard {
        name: of.name.to_string(),
        namespace: of.namespace.to_string(),
        description: of.listing.description.clone(),
        version: of.serving().number,
        methods: Json::of(&methods),
        a2a,
    })
}
