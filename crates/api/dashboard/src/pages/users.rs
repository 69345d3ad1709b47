//! Lists the users who have logged in through the OIDC provider.

use axum::Router;
use axum::routing::get;
use prism_api::{Op, routes};

use crate::api::PageRequest;
use crate::ui::{Action, Cell, Column, Layout, Table};
use crate::{PageContext, PageResult, format};

pub(crate) fn routes() -> Router {
    Router::new().route("/ui/tokens/users", get(list))
}

async fn list(cx: PageContext) -> PageResult {
    let page = routes::UserList.paged(&cx).call(&cx).await?;
    let columns = vec![
        Column::text("Name"),
        Column::text("Role"),
        Column::text("Limited to").secondary(),
        Column::wide("Groups").secondary(),
        Column::number("Last login"),
        Column::number(""),
    ];
    let mut table = Table::new(&cx, "Users", columns)
        .empty("Nobody has logged in through an OIDC provider.")
        .next(page.next);
    for user in &page.items {
        let url = cx.url(&format!("/ui/tokens/{}/revoke", user.id));
        let question = format!(
            "Revoke all tokens of {}? They can log in again while the provider allows it.",
            user.name
        );
        // An administrator of some namespaces cannot revoke access to others.
        let is_covered = cx.caller().namespaces.as_ref().is_none_or(|own| {
            (user.namespaces.as_ref()).is_some_and(|all| all.iter().all(|name| own.contains(name)))
        });
        let revoke = Action::new(&cx, Op::TokenRevoke, "Revoke", url)
            .when(user.role.is_some() && is_covered);
        let cells = vec![
            Cell::text(&user.name).note(&user.subject),
            Cell::optional(user.role),
            Cell::optional(
                user.access_summary()
                    .or_else(|| user.namespaces.as_ref().map(format::join)),
            ),
            Cell::text(user.groups.join(", ")),
            Cell::ago(&cx, user.last_login),
            Cell::action(revoke.confirm(question)),
        ];
        table.row(user.id, cells);
    }
    Layout::new("Users").live("tokens").render(&cx, &table)
}
