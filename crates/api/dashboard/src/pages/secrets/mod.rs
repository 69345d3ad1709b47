//! Lists and deletes secrets. No page shows a value, and the API cannot return one.

mod edit;
mod upload;

use axum::Router;
use axum::routing::{get, post};
use prism_api::{Op, Page, SecretView, routes};

use crate::api::PageRequest;
use crate::ui::{Action, Cell, Column, Layout, Table, Tone};
use crate::urls::segment;
use crate::{PageContext, PageResult, format};

const LIST: &str = "/ui/secrets";

pub(crate) fn routes() -> Router {
    Router::new()
        .route(LIST, get(list))
        .route("/ui/secrets/new", get(edit::blank_form).post(edit::create))
        .route(
            "/ui/secrets/{name}/replace",
            get(edit::replacement_form).post(edit::replace),
        )
        .route("/ui/secrets/{name}/delete", post(delete))
}

async fn list(cx: PageContext) -> PageResult {
    let request = routes::SecretList.flag("users", true).paged(&cx);
    let page = request.call(&cx).await?;
    let mut layout = Layout::new("Secrets").live("events");
    if cx.can_in(Op::SecretSet, cx.submission_namespace()) {
        layout = layout.link("New secret", cx.url("/ui/secrets/new"));
    }
    layout.render(&cx, &table(&cx, page))
}

fn table(cx: &PageContext, page: Page<SecretView>) -> Table {
    let columns = vec![
        Column::wide("Name"),
        Column::wide("Used by").secondary(),
        Column::text("Namespace").secondary(),
        Column::number("Updated").secondary(),
        Column::number(""),
        Column::number(""),
    ];
    let mut table = Table::new(cx, "Secrets", columns)
        .empty("No secrets. A secret holds a password or key that work receives as a variable or a file.")
        .next(page.next);
    for secret in &page.items {
        let key = format!("{}.{}", secret.namespace, secret.name);
        table.row(key, cells(cx, secret));
    }
    table
}

fn cells(cx: &PageContext, secret: &SecretView) -> Vec<Cell> {
    let url = |action: &str| {
        let path = format!("{LIST}/{}/{action}", segment(&secret.name));
        cx.url_in(&path, &secret.namespace)
    };
    let name = match (&secret.vault, &secret.error) {
        (_, Some(error)) => Cell::text(&secret.name)
            .tone(Tone::Warning)
            .note(format!("Vault: {error}")),
        (Some(source), None) => Cell::text(&secret.name).note(format!("From Vault: {source}")),
        (None, None) => Cell::text(&secret.name),
    };
    let users = format::join(secret.users.iter().flatten());
    let effect = match users.as_str() {
        "" => "Its value cannot be recovered.".to_owned(),
        users => format!("Its value cannot be recovered, and {users} will fail without it."),
    };
    let delete = Action::new(cx, Op::SecretRemove, "Delete", url("delete"))
        .within(cx, &secret.namespace)
        .when(secret.in_use != Some(true))
        .confirm(format!("Delete the secret {}? {effect}", secret.name));
    vec![
        name,
        Cell::optional((!users.is_empty()).then_some(users)),
        Cell::text(&secret.namespace),
        Cell::ago(cx, secret.updated),
        match cx.can_in(Op::SecretSet, &secret.namespace) {
            true => Cell::link("Replace", url("replace")),
            false => Cell::default(),
        },
        Cell::action(delete),
    ]
}

async fn delete(cx: PageContext) -> PageResult {
    routes::SecretRemove.at(cx.param("name")).open(&cx).await?;
    cx.redirect(&cx.url(LIST))
}

#[cfg(test)]
mod tests {
    use prism_api::{Described, Role};

    use super::*;

    #[test]
    fn actions_depend_on_the_role_and_on_the_secrets_users() {
        for (role, in_use, expected) in [
            (Role::Submitter, false, [true, true]),
            (Role::Submitter, true, [true, false]),
            (Role::Viewer, false, [false, false]),
        ] {
            let secret = SecretView {
                in_use: Some(in_use),
                ..SecretView::sample()
            };
            let cx = PageContext::for_test(LIST).with_role(role);
            let html = format::join(cells(&cx, &secret));
            assert_eq!(
                ["/replace", "/delete"].map(|it| html.contains(it)),
                expected
            );
        }
    }
}
