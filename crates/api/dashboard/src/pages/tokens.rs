//! Lists, creates and revokes tokens.

use askama::Template;
use axum::Router;
use axum::routing::{get, post};
use prism_api::{Op, Page, Role, TokenCreated, TokenView, routes};
use serde_json::{Value, json};

use crate::api::PageRequest;
use crate::ui::{Action, Cell, Column, Facts, Layout, Table, Tone};
use crate::{FormData, PageContext, PageResult, format};

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/ui/tokens", get(list))
        .route("/ui/tokens/orphans", get(orphans).post(pause_orphans))
        .route("/ui/tokens/new", get(blank_form).post(create))
        .route("/ui/tokens/{id}/revoke", post(revoke))
}

#[derive(Template)]
#[template(path = "tokens/new.html")]
struct TokenForm {
    form: FormData,
    error: Option<String>,
}

impl TokenForm {
    fn is_selected(&self, role: &str) -> bool {
        self.form.get("role") == role
    }
}

#[derive(Template)]
#[template(path = "tokens/created.html")]
struct CreatedPage {
    secret: String,
    facts: Facts,
}

async fn list(cx: PageContext) -> PageResult {
    let page: Page<TokenView> = routes::TokenList.paged(&cx).call(&cx).await?;
    let columns = vec![
        Column::text("Name"),
        Column::text("Role"),
        Column::wide("Limited to").secondary(),
        Column::text("Created by").secondary(),
        Column::number("Created").secondary(),
        Column::number("Expires"),
        Column::number(""),
    ];
    let mut table = Table::new(&cx, "Tokens", columns).next(page.next);
    for token in &page.items {
        table.row(token.id, cells(&cx, token));
    }
    Layout::new("Tokens")
        .link_for(&cx, Op::OrphanList, "Orphans", cx.url("/ui/tokens/orphans"))
        .link_for(&cx, Op::UserList, "Users", cx.url("/ui/tokens/users"))
        .link_for(&cx, Op::TokenCreate, "New token", cx.url("/ui/tokens/new"))
        .live("tokens")
        .render(&cx, &table)
}

fn cells(cx: &PageContext, token: &TokenView) -> Vec<Cell> {
    let limits = [
        token.namespaces.as_ref().map(format::join),
        token.resources.as_ref().map(format::join),
        token.verbs.as_ref().map(format::join),
    ];
    let limits: Vec<String> = limits.into_iter().flatten().collect();
    let (note, effect) = match token.id == cx.caller().token {
        true => ("this session", "You will be logged out."),
        false => ("", "It stops working immediately."),
    };
    let question = format!(
        "Revoke {}? {effect} Unless it is a server's own token, the tokens it created are revoked too.",
        token.name
    );
    let url = cx.url(&format!("/ui/tokens/{}/revoke", token.id));
    vec![
        Cell::text(&token.name).note(note),
        Cell::text(token.role).note(match token.allow_plain {
            Some(true) => "all rights".to_owned(),
            _ => format::join(token.allow.iter().flatten()),
        }),
        Cell::optional((!limits.is_empty()).then(|| limits.join(" · "))),
        Cell::optional(token.owner.as_ref()),
        Cell::ago(cx, token.created),
        match token.expires {
            Some(at) if at <= cx.now() => Cell::text("Expired").tone(Tone::Warning),
            Some(at) => Cell::ago(cx, at),
            None => Cell::text("Never").tone(Tone::Muted),
        },
        Cell::action(Action::new(cx, Op::TokenRevoke, "Revoke", url).confirm(question)),
    ]
}

async fn blank_form(cx: PageContext) -> PageResult {
    let form = FormData::default().with("namespaces", cx.namespace());
    Layout::new("New token").render(&cx, &TokenForm { form, error: None })
}

async fn create(cx: PageContext, form: FormData) -> PageResult {
    let request = routes::TokenCreate.any_json(&request_body(&form));
    let token: TokenCreated = match request.call(&cx).await {
        Ok(token) => token,
        Err(error) => {
            let page = TokenForm {
                form,
                error: Some(error.message),
            };
            return Layout::new("New token")
                .status(error.status)
                .render(&cx, &page);
        }
    };
    let renewal = match token.renews {
        Some(true) => "Extended while the identity provider confirms your login",
        _ => "",
    };
    let page = CreatedPage {
        secret: token.token.unwrap_or_default(),
        facts: Facts::new()
            .text("Name", token.name)
            .text("Role", token.role)
            .text(
                "Namespaces",
                token
                    .namespaces
                    .as_ref()
                    .map_or("All".to_owned(), format::join),
            )
            .cell("ID", Cell::code(token.id))
            .cell("Expires", Cell::time(&cx, token.expires))
            .text("Renewal", renewal),
    };
    Layout::new("Token created").render(&cx, &page)
}

/// Builds the request that creates a token, leaving validation to the API. A scope is unlimited
/// only if its field is blank.
fn request_body(form: &FormData) -> Value {
    let text = |name: &str| Some(form.get(name).trim()).filter(|text| !text.is_empty());
    let words = |name: &str| {
        let words = text(name)?
            .split([',', ' '])
            .filter(|word| !word.is_empty());
        Some(words.collect::<Vec<_>>())
    };
    json!({
        "name": form.get("name").trim(),
        "role": form.get("role"),
        "namespaces": words("namespaces"),
        "resources": words("resources"),
        "verbs": words("verbs"),
        "allow": words("allow"),
        "expires_in": text("expires_in"),
    })
}

async fn revoke(cx: PageContext) -> PageResult {
    routes::TokenRevoke.at(cx.param("id")).open(&cx).await?;
    // This fails if the session's own token was revoked.
    let left = routes::OrphanList.call(&cx).await;
    match left.is_ok_and(|page| page.next.is_some() || page.items.iter().any(|it| !it.paused)) {
        true => cx.redirect(&cx.url("/ui/tokens/orphans")),
        false => cx.redirect(&cx.url("/ui/tokens")),
    }
}

async fn orphans(cx: PageContext) -> PageResult {
    let page = routes::OrphanList.paged(&cx).call(&cx).await?;
    let columns = ["Name", "Type", "Namespace", "Owner", ""].map(Column::text);
    let mut table = Table::new(&cx, "Orphans", columns.into()).next(page.next);
    for item in &page.items {
        let pause = Action::new(&cx, Op::OrphanPause, "Pause", cx.url("/ui/tokens/orphans"))
            .hidden("owner", &item.owner)
            .confirm(format!("Pause all orphans of {}?", item.owner))
            .when(!item.paused);
        table.row(
            &item.id,
            vec![
                Cell::text(&item.name).note(if item.paused { "paused" } else { "" }),
                Cell::text(item.resource),
                Cell::optional(item.namespace.as_ref()),
                Cell::text(&item.owner),
                Cell::action(pause),
            ],
        );
    }
    Layout::new("Orphans")
        .crumb("Tokens", cx.url("/ui/tokens"))
        .subtitle("Webhooks, schedules and agents of revoked and expired tokens")
        .render(&cx, &table)
}

async fn pause_orphans(cx: PageContext, form: FormData) -> PageResult {
    let body = json!({"owner": form.get("owner")});
    routes::OrphanPause.any_json(&body).open(&cx).await?;
    cx.redirect(&cx.url("/ui/tokens/orphans"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_blank_scope_is_unlimited() {
        let body = request_body(&FormData::decode(b"namespaces=a,+b&resources=+&verbs=,").unwrap());
        assert_eq!(body["namespaces"], json!(["a", "b"]));
        assert_eq!(body["resources"], Value::Null);
        assert_eq!(body["verbs"], json!([]));
    }
}
