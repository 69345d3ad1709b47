//! Decides the commands of the backups area.

pub(crate) mod catalog;
mod checks;
pub(crate) mod operations;
pub(crate) mod settings;
mod shrink;

use prism_types::{Name, Reason, Rejection};

use crate::decide::draft::ChangeBuilder;
use crate::{BackupCommand, Reply, Subject};

const HOOK_BYTES_MAX: usize = 4096;

pub(super) fn decide(
    d: &mut ChangeBuilder<'_>,
    command: &BackupCommand,
) -> Result<Reply, Rejection> {
    d.state.require_format_4("backups and moves of volumes")?;
    match command {
        BackupCommand::PutRepository {
            name,
            location,
            sealed,
        } => settings::put_repository(d, name, location, sealed)?,
        BackupCommand::RemoveRepository(name) => settings::remove_repository(d, name)?,
        BackupCommand::RepositoryListed(name, updated) => settings::mark_listed(d, name, *updated),
        BackupCommand::PauseHook(scope) => settings::pause_hook(d, scope),
        BackupCommand::PutPolicy(policy) => settings::put_policy(d, policy)?,
        BackupCommand::RemovePolicy(scope) => settings::remove_policy(d, scope)?,
        BackupCommand::AddBackups(backups) => catalog::add_listed(d, backups),
        BackupCommand::RemoveBackups(keys) => catalog::remove(d, keys),
        BackupCommand::DeleteBackup(key) => catalog::delete(d, key)?,
        BackupCommand::RequestCheck(name) => checks::request(d, name)?,
        BackupCommand::SetIntegrity(backups) => checks::set_integrity(d, backups),
        BackupCommand::FinishCheck {
            part,
            kind,
            findings,
        } => checks::finish(d, part, *kind, findings),
        BackupCommand::Accept(subject) => shrink::accept(d, subject)?,
        BackupCommand::Request(id, request) => {
            operations::request(d, *id, request)?;
            return Ok(Reply::OperationCreated { id: *id });
        }
        BackupCommand::Cancel(id) => operations::cancel(d, *id)?,
        BackupCommand::Start(id) => operations::start(d, *id)?,
        BackupCommand::Commit(id) => operations::commit(d, *id)?,
        BackupCommand::Finish(id, result) => operations::finish(d, *id, result.as_deref()),
    }
    Ok(Reply::Ok)
}

fn event(d: &mut ChangeBuilder<'_>, kind: &str, namespace: Option<Name>, message: String) {
    d.event(
        kind,
        namespace.map_or(Subject::Cluster, Subject::Namespace),
        None,
        message,
    );
}

fn check_hook(hook: Option<&str>) -> Result<(), Rejection> {
    if hook.is_some_and(|it| it.trim().is_empty() || it.len() > HOOK_BYTES_MAX || it.contains('\0'))
    {
        let message = format!("a hook must be a shell command of 1 to {HOOK_BYTES_MAX} bytes");
        return Err(Rejection::new(Reason::Invalid, message));
    }
    Ok(())
}
