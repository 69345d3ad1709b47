//! Handlers for backup repositories.

use axum::body::Body;
use axum::http::Response;
use prism_api::{
    BUCKET_VARIABLES, Op, PassphraseBody, RepositoryBody, RepositoryCheckView, RepositoryView,
};
use prism_gateway::service::{ApiError, ApiRequest, ApiResult, App, list, response};
use prism_state::{BackupCommand, Command, RepositoryRecord, State};
use prism_types::{Name, Reason};

use super::access::parse_name;
use crate::repository::{self, RepositoryCredentials, passphrase};
use crate::{Backups, catalog};

fn repository_view(
    app: &App,
    state: &State,
    request: &ApiRequest,
    record: &RepositoryRecord,
) -> RepositoryView {
    RepositoryView {
        name: record.name.clone(),
        location: request
            .is_admin_everywhere()
            .then(|| record.location.to_string()),
        is_default: state
            .find_repository(None)
            .is_ok_and(|it| it.name == record.name),
        created: record.created,
        check: request
            .may_call(Op::RepositoryCheck)
            .then(|| check_view(app, state, record)),
    }
}

fn check_view(app: &App, state: &State, record: &RepositoryRecord) -> RepositoryCheckView {
    let (name, parts) = (&record.name, Vec::from_iter(state.checks_of(record)));
    let checking = app.state::<Backups>().checking.lock().clone();
    let progress = checking.filter(|it| it.0 == *name).map(|it| it.1);
    let damaged = state
        .backups()
        .filter(|it| it.integrity.is_damaged && it.key.repository == *name);
    let problems = parts.iter().flat_map(|part| {
        part.problems()
            .map(|problem| format!("{}: {problem}", part.path()))
    });
    let bytes_read = || parts.iter().map(|it| it.findings.bytes).sum();
    RepositoryCheckView {
        pending: parts.iter().any(|it| it.requested.is_some()),
        bytes: progress.as_ref().map_or_else(bytes_read, |it| it.bytes),
        total_bytes: progress.as_ref().and_then(|it| it.total_bytes),
        phase: progress.map(|it| it.phase),
        checked: parts.iter().map(|it| it.read).min().flatten(),
        damaged_files: parts.iter().map(|it| it.findings.damaged_packs).sum(),
        damaged_backups: damaged.count() as u64,
        problems: problems.collect(),
    }
}

async fn read_view(app: &App, request: &ApiRequest, name: &Name) -> ApiResult<RepositoryView> {
    let view = |s: &State| {
        s.find_repository(Some(name.as_str()))
            .map(|it| repository_view(app, s, request, it))
    };
    Ok(app.control.read(view).await?)
}

pub(super) async fn list_repositories(
    app: &App,
    request: &ApiRequest,
) -> ApiResult<Response<Body>> {
    let views = |s: &State| {
        Vec::from_iter(
            s.repositories()
                .map(|it| repository_view(app, s, request, it)),
        )
    };
    let all = app.control.read(views).await;
    response::json(&list::paginate(request, all, "rp", |it| {
        it.name.to_string()
    })?)
}

pub(super) async fn put_repository(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (service, name) = (app.state::<Backups>(), parse_name(request.param("name")?)?);
    let body: RepositoryBody = request.json()?;
    let variables = body.variables.unwrap_or_default();
    if variables
        .keys()
        .any(|it| !BUCKET_VARIABLES.contains(&it.as_str()))
    {
        return Err(ApiError::invalid(format!(
            "variables: expected only {}",
            BUCKET_VARIABLES.join(", ")
        )));
    }
    let credentials = RepositoryCredentials {
        passphrase: body.passphrase,
        variables,
    };
    // The command has no precondition, so this lock makes the check atomic.
    let lock = app.locks.turn(format!("repository {name}")).await;
    let exists = |s: &State| s.repository(&name).is_some();
    if request.query.flag("only_new") && app.control.read(exists).await {
        let message = format!("repository {name} already exists; choose another name");
        return Err(ApiError::new(Reason::Conflict, message));
    }
    let command = repository::prepare(service, &name, &body.location, credentials).await?;
    // A stored idempotency key would include a fast digest of the passphrase.
    app.propose_step(request, Command::Backup(command)).await?;
    drop(lock);
    if let Err(why) = catalog::read_all(service, &name).await {
        request.effect.warn(&format!(
            "cannot list the repository's backups yet: {}",
            why.message
        ));
    }
    response::json(&read_view(app, request, &name).await?)
}

pub(super) async fn check(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let name = parse_name(request.param("name")?)?;
    let command = Command::Backup(BackupCommand::RequestCheck(name.clone()));
    app.propose(request, command).await?;
    response::json(&read_view(app, request, &name).await?)
}

pub(super) async fn change_passphrase(
    app: &App,
    request: &ApiRequest,
) -> ApiResult<Response<Body>> {
    let (service, name) = (app.state::<Backups>(), parse_name(request.param("name")?)?);
    let PassphraseBody { passphrase } = request.json()?;
    let store = |command| app.propose_step(request, Command::Backup(command));
    passphrase::change(service, &name, passphrase, store).await?;
    Ok(response::no_content())
}

pub(super) async fn remove_repository(
    app: &App,
    request: &ApiRequest,
) -> ApiResult<Response<Body>> {
    let command = BackupCommand::RemoveRepository(parse_name(request.param("name")?)?);
    app.propose(request, Command::Backup(command)).await?;
    Ok(response::no_content())
}
