//! Handlers for repositories and the list of their backups.

use axum::body::Body;
use axum::http::Response;
use prism_api::{BUCKET_VARIABLES, BackupView, Page, RepositoryBody, RepositoryView};
use prism_state::{BackupCommand, BackupRecord, Command, RepositoryRecord, State};

use super::access::{self, is_visible, parse_name};
use crate::app::App;
use crate::backups::RepositoryCredentials;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response};

fn repository_view(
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
    }
}

pub(super) async fn list_repositories(
    app: &App,
    request: &ApiRequest,
) -> ApiResult<Response<Body>> {
    let views =
        |s: &State| Vec::from_iter(s.repositories().map(|it| repository_view(s, request, it)));
    let all = app.control.read(views).await;
    response::json(&list::paginate(request, all, "rp", |it| {
        it.name.to_string()
    })?)
}

pub(super) async fn put_repository(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (service, name) = (app.backups()?, parse_name(request.param("name")?)?);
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
    let command = service
        .prepare_repository(&name, &body.location, credentials)
        .await?;
    // A stored idempotency key would include a fast digest of the passphrase.
    app.propose_step(request, Command::Backup(command)).await?;
    if let Err(why) = service.read_catalog(&name).await {
        request.effect.warn(&format!(
            "cannot list the repository's backups yet: {}",
            why.message
        ));
    }
    let view = |s: &State| {
        s.find_repository(Some(name.as_str()))
            .map(|it| repository_view(s, request, it))
    };
    response::json(&app.control.read(view).await?)
}

pub(super) async fn remove_repository(
    app: &App,
    request: &ApiRequest,
) -> ApiResult<Response<Body>> {
    let command = BackupCommand::RemoveRepository(parse_name(request.param("name")?)?);
    app.propose(request, Command::Backup(command)).await?;
    Ok(response::no_content())
}

pub(super) fn backup_view(state: &State, record: &BackupRecord) -> BackupView {
    BackupView {
        id: record.key.id.clone(),
        volume: record.key.subject.name(),
        namespace: record.key.subject.namespace(),
        repository: record.key.repository.clone(),
        time: record.time,
        bytes: record.bytes,
        files: record.files,
        earlier_volume: state.is_of_earlier_volume(record),
        repository_lost: state.is_backup_lost(record),
    }
}

/// Sorts the newest backup first.
fn cursor_key(record: &BackupRecord) -> String {
    format!(
        "{:016x}.{}.{}",
        !record.time.0, record.key.repository, record.key.id
    )
}

pub(super) async fn list_backups(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let only = access::filter(app, request).await?;
    let page = |s: &State| -> ApiResult<Page<BackupView>> {
        let mut all = match &only {
            Some(subject) => Vec::from_iter(s.backups_of(subject)),
            None => Vec::from_iter(s.backups()),
        };
        if request.query.flag("latest") {
            all.dedup_by(|a, b| a.key.subject == b.key.subject);
            all = all
                .iter()
                .filter_map(|it| s.latest_backup(&it.key.subject))
                .collect();
        }
        all.retain(|it| is_visible(request, it.key.subject.namespace().as_ref()));
        if !request.may_call(prism_api::Op::RepositoryPut) {
            all.retain(|it| !s.predates_namespace(it));
        }
        all.sort_by_cached_key(|it| cursor_key(it));
        let Page { items, next } = list::paginate(request, all, "b", |it| cursor_key(it))?;
        Ok(Page {
            items: items.into_iter().map(|it| backup_view(s, it)).collect(),
            next,
        })
    };
    response::json(&app.control.read(page).await?)
}

pub(super) async fn delete_backup(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let (service, id) = (app.backups()?, request.param("backup")?);
    let subject = access::subject(app, request).await?;
    let find = |s: &State| {
        s.find_backup(&subject, Some(id))
            .map(|it| (it.clone(), s.owns_backup(it)))
    };
    let (backup, is_own) = app.control.read(find).await?;
    if !is_own {
        access::require(
            request,
            prism_api::Op::RepositoryRemove,
            "deleting another cluster's backup",
        )?;
    }
    let command = Command::Backup(BackupCommand::DeleteBackup(Box::new(backup.key.clone())));
    let unlist = async move { app.propose_step(request, command).await.map(drop) };
    service.delete_backup(backup, Box::pin(unlist)).await?;
    Ok(response::no_content())
}
