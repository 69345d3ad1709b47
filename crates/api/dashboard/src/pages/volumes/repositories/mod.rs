//! Lists, checks and removes backup repositories.

mod edit;

use axum::Router;
use axum::routing::{get, post};
use prism_api::{Op, RepositoryCheckView, RepositoryView, routes};

use super::layout;
use crate::api::{PageRequest, all_items};
use crate::ui::{Action, Cell, Column, Table, Tone};
use crate::{PageContext, PageResult, format};

const LIST: &str = "/ui/volumes/repositories";

pub(super) fn routes() -> Router {
    Router::new()
        .route(LIST, get(list))
        .route(
            "/ui/volumes/repositories/new",
            get(edit::blank_form).post(edit::add),
        )
        .route(
            "/ui/volumes/repositories/{name}/passphrase",
            get(edit::passphrase_form).post(edit::change_passphrase),
        )
        .route("/ui/volumes/repositories/{name}/check", post(check))
        .route("/ui/volumes/repositories/{name}/remove", post(remove))
}

/// Whether the cluster has no repository, as far as the user may know.
pub(super) async fn are_absent(cx: &PageContext) -> PageResult<bool> {
    let page = routes::RepositoryList.optional(cx).await?;
    Ok(page.is_some_and(|it| it.items.is_empty()))
}

pub(super) fn add_url(cx: &PageContext) -> Option<String> {
    cx.can(Op::RepositoryPut)
        .then(|| cx.url("/ui/volumes/repositories/new"))
}

async fn list(cx: PageContext) -> PageResult {
    let page = routes::RepositoryList.paged(&cx).call(&cx).await?;
    let schedules = match cx.can(Op::RepositoryRemove) && cx.can(Op::BackupScheduleList) {
        true => all_items(&cx, routes::BackupScheduleList.query("namespace", "")).await?,
        false => Vec::new(),
    };
    let columns = vec![
        Column::text("Name"),
        Column::wide("Location").secondary(),
        Column::wide("Last check"),
        Column::number(""),
        Column::number(""),
        Column::number(""),
    ];
    let mut table = Table::new(&cx, "Repositories", columns)
        .empty(
            "No repositories. A repository is a directory or bucket that stores encrypted backups.",
        )
        .next(page.next);
    for it in &page.items {
        let is_scheduled = schedules.iter().any(|one| one.repository == it.name);
        table.row(&it.name, cells(&cx, it, is_scheduled));
    }
    let mut layout = layout(&cx, "Repositories").live("volumes");
    if let Some(url) = add_url(&cx) {
        layout = layout.link("Add a repository", url);
    }
    layout.render(&cx, &table)
}

fn cells(cx: &PageContext, repository: &RepositoryView, is_scheduled: bool) -> Vec<Cell> {
    let (name, check) = (&repository.name, repository.check.as_ref());
    let url = |action: &str| cx.url(&format!("{LIST}/{name}/{action}"));
    let start_check = Action::new(cx, Op::RepositoryCheck, "Check", url("check"))
        .when(check.is_some_and(|it| !it.pending));
    let remove = Action::new(cx, Op::RepositoryRemove, "Remove", url("remove"))
        .when(!is_scheduled)
        .confirm(format!(
            "Remove repository {name}? Its files stay, but restoring from them needs the passphrase, which Prism forgets."
        ));
    vec![
        Cell::text(name).note(if repository.is_default { "Default" } else { "" }),
        Cell::optional(repository.location.as_ref()),
        check.map_or_else(Cell::empty, |it| check_result(cx, it)),
        Cell::action(start_check),
        Cell::action(remove),
        match cx.can(Op::RepositoryPassphrase) {
            true => Cell::link("Change passphrase", url("passphrase")),
            false => Cell::default(),
        },
    ]
}

fn check_result(cx: &PageContext, check: &RepositoryCheckView) -> Cell {
    if check.pending {
        return Cell::text("Checking").note(check.phase.as_deref().unwrap_or_default());
    }
    let mut problems = check.problems.clone();
    if check.damaged_backups > 0 {
        let count = check.damaged_backups;
        problems.push(format!("{count} of its backups cannot be restored"));
    }
    match (check.checked, check.damaged_files) {
        _ if !problems.is_empty() => Cell::text("Failed")
            .tone(Tone::Bad)
            .note(problems.join("; ")),
        (_, count @ 1..) => Cell::text("Passed").tone(Tone::Warning).note(format!(
            "The storage has corrupted {} data files, which new backups avoid",
            format::count(count)
        )),
        (Some(at), 0) => Cell::text("Passed").note(cx.ago(at)),
        (None, 0) => Cell::text("Not yet").tone(Tone::Muted),
    }
}

async fn check(cx: PageContext) -> PageResult {
    let request = routes::RepositoryCheck.at(cx.param("name"));
    request.open(&cx).await?;
    cx.redirect(&cx.url(LIST))
}

async fn remove(cx: PageContext) -> PageResult {
    let request = routes::RepositoryRemove.at(cx.param("name"));
    request.open(&cx).await?;
    cx.redirect(&cx.url(LIST))
}
