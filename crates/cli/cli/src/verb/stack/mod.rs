//! `stack`: runs Compose projects. The server translates a project; the client reads it only for
//! `config`, and to find the files, variables and images to send.

mod args;
mod binds;
mod build;
pub(super) mod change;
pub(super) mod deploy;
mod directory;
mod exec;
mod git;
mod lifecycle;
mod local_work;
pub(crate) mod logs;
mod one_off;
mod origin;
mod project;
mod request;
mod rollback;
mod service_order;
pub(super) mod show;
#[cfg(test)]
mod tests;
mod wait;

pub(super) use git::read_variables;

use prism_api::routes;

use crate::exit::{CliResult, Exit, Failure};
use crate::listing;
use crate::output::{CliOutput, Format, Table, doc};
use crate::server::Server;
pub use args::StackArgs;
use args::{ProjectArgs, StackCommand};
use project::LocalProject;

/// Runs the subcommand. Only `config` works without a server.
///
/// # Errors
/// If the project is invalid, a request or a service fails, or the output cannot be written.
pub async fn run(args: StackArgs, server: Option<&Server>, out: &CliOutput) -> CliResult {
    let forwards_signals = args.runs_command();
    let command = Box::pin(dispatch(args, server, out));
    match forwards_signals {
        true => command.await,
        false => local_work::interruptible(command).await,
    }
}

async fn dispatch(args: StackArgs, server: Option<&Server>, out: &CliOutput) -> CliResult {
    let outer = args.project;
    let server = || server.ok_or_else(|| crate::settings::no_server(None));
    match args.command {
        StackCommand::Config(project) => config(&outer.merged(project), out).await?,
        StackCommand::Up {
            select,
            project,
            mut wait,
            queue,
            always_wait,
            loss,
        } => {
            wait.detach &= !always_wait;
            let project = select.within(outer.merged(project));
            change::up(&project, wait, queue, loss, server()?, out).await?;
        }
        StackCommand::Plan {
            select,
            project,
            time_limit,
            queue,
        } => {
            let project = select.within(outer.merged(project));
            change::plan(&project, time_limit, queue, server()?, out).await?;
        }
        StackCommand::Ls(list) => {
            if outer != ProjectArgs::default() {
                out.note("`ls` lists all stacks; the project options do not apply");
            }
            let ask = list.apply_filters(routes::StackList);
            listing::show(server()?, out, ask, list.limit, list.watch, show::listing).await?;
        }
        StackCommand::Get {
            stack,
            webhook,
            watch,
        } => {
            let name = project::selected_name(stack.stack, &outer.merged(stack.project)).await?;
            match webhook {
                true => show::webhook(&name, server()?, out).await?,
                false => show::details(&name, watch, server()?, out).await?,
            }
        }
        StackCommand::Logs(args) => return logs::run(outer, args.resolved(), server()?, out).await,
        StackCommand::Run(args) => return Box::pin(args.run(outer, server()?, out)).await,
        StackCommand::Exec(args) => return args.run(outer, server()?, out).await,
        StackCommand::Stop(services) => services.stop(outer, server()?, out).await?,
        StackCommand::Start(services) => services.start(outer, server()?, out).await?,
        StackCommand::Restart { services, no_deps } => {
            services.restart(outer, no_deps, server()?, out).await?;
        }
        StackCommand::Rollback(args) => args.run(outer, server()?, out).await?,
        StackCommand::Down {
            stack,
            volumes,
            wait,
        } => {
            let project = outer.merged(stack.project);
            let name =
                origin::name_to_remove(stack.stack, &project, volumes, server()?, out).await?;
            change::down(&name, volumes, wait, server()?, out).await?;
        }
    }
    Ok(Exit::Ok)
}

async fn config(args: &ProjectArgs, out: &CliOutput) -> Result<(), Failure> {
    let project = LocalProject::load(args).await?.compose;
    for warning in &project.warnings {
        out.note(&format!("warning: {warning}"));
    }
    match out.format {
        Format::Table => out.print(&doc::yaml(&project.to_json())),
        _ => out.doc(&project.to_json(), Table::fields),
    }
}
