//! `agent types` and `agent undeploy`.

use std::time::Duration;

use clap::Args;
use prism_api::agent::{AgentTypeVersion, AgentTypeView};
use prism_api::{Op, routes};
use prism_types::Reason;

use super::advice;
use crate::exit::Failure;
use crate::impact::{DataLossArgs, ImpactReport};
use crate::listing::{self, ListArgs};
use crate::output::{CliOutput, Column, Format, Table, human};
use crate::server::{Server, now};
use crate::verb::workload::wait::{STALL_LIMIT, TimeLimit};

const REMOVAL_POLL: Duration = Duration::from_millis(200);

/// List agent types, or show one with its versions.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl agent types
  prismctl agent types chat -o json

CALLABLE shows whether your token may call the type's agents. The methods of an
actor appear once an agent has started. The JSON of one type has their schemas.")]
pub struct TypesArgs {
    /// Show this type with its methods, versions and schedule
    #[arg(value_name = "TYPE", conflicts_with = "labels")]
    name: Option<String>,
    #[command(flatten)]
    list: ListArgs,
}

/// Remove an agent type.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl agent undeploy chat --accept-data-loss

A type that has agents is removed only with --accept-data-loss, which cancels
them and deletes their journals and directories.")]
pub struct UndeployArgs {
    /// Type name
    #[arg(value_name = "TYPE")]
    name: String,
    /// Return without waiting for the removal
    #[arg(short, long)]
    detach: bool,
    #[command(flatten)]
    loss: DataLossArgs,
}

pub(super) async fn show(
    args: &TypesArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let list = &args.list;
    let Some(name) = &args.name else {
        let request = list.apply_filters(routes::AgentTypeList);
        return listing::show(server, out, request, list.limit, list.watch, table).await;
    };
    let render = async || {
        let (of, answer) = server.fetch(routes::AgentTypeGet.at(name)).await?;
        Ok(match out.format {
            Format::Table => {
                let tables = [
                    Some(fields(&of, server)),
                    methods(&of),
                    Some(versions(&of.versions)),
                ];
                let texts = tables.iter().flatten().map(|table| out.rendered(table));
                Vec::from_iter(texts).join("\n")
            }
            _ => out.format_doc(&answer, Table::fields),
        })
    };
    listing::print_or_watch(out, list.watch, render).await
}

pub(super) async fn undeploy(
    args: &UndeployArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let name = &args.name;
    let impact = ImpactReport::of(Op::AgentTypeDelete, name, server).await?;
    let request = routes::AgentTypeDelete.at(name);
    server
        .request(request.flag("accept_data_loss", args.loss.is_set()))
        .await?;
    impact.print(out);
    let state = format!("agent type {name} will be removed once its agents have stopped");
    let limit = TimeLimit::start(None);
    loop {
        match server.request(routes::AgentTypeGet.at(name)).await {
            Err(error) if error.reason() == Some(Reason::NotFound) => break,
            Err(error) => return Err(error.after_change()),
            Ok(_) if args.detach => {
                out.note(&state);
                return Ok(());
            }
            Ok(_) => {
                let pause = limit.run(STALL_LIMIT, &state, tokio::time::sleep(REMOVAL_POLL));
                pause.await.map_err(Failure::after_change)?;
            }
        }
    }
    out.note(&format!("removed agent type {name}"));
    Ok(())
}

/// A server without a public URL gives only the path.
pub(super) fn a2a_url(of: &AgentTypeView, server: &Server) -> Option<String> {
    let url = &of.a2a.as_ref()?.url;
    Some(match url.starts_with('/') {
        true => format!("{}{url}", server.address().trim_end_matches('/')),
        false => url.clone(),
    })
}

pub(super) fn halt_advice(of: &AgentTypeView) -> String {
    format!(
        "deploy a fix, run `{}`, or retry by adding `--to {}`",
        advice::command_in("rollback", &of.name, &of.namespace),
        of.version
    )
}

fn table(items: Vec<AgentTypeView>) -> Table {
    let mut table = Table::new([
        ("name", Column::Whole),
        ("namespace", Column::Cut),
        ("state", Column::Whole),
        ("version", Column::Right),
        ("agents", Column::Right),
        ("age", Column::Right),
        ("callable", Column::Whole),
        ("methods", Column::Cut),
        ("message", Column::Cut),
    ]);
    for of in items {
        table.row([
            of.name,
            of.namespace,
            of.state.to_string(),
            of.version.to_string(),
            of.agents.to_string(),
            human::age(of.created, now()),
            of.may_call.map(yes_or_no).unwrap_or_default(),
            of.methods.unwrap_or_default().join(","),
            of.message.unwrap_or_default(),
        ]);
    }
    table
}

fn fields(of: &AgentTypeView, server: &Server) -> Table {
    let schedule = of.schedule.as_ref();
    let mut table = Table::fields();
    for (name, value) in [
        ("name", Some(of.name.clone())),
        ("namespace", Some(of.namespace.clone())),
        ("description", of.description.clone()),
        ("A2A URL", a2a_url(of, server)),
        ("state", Some(of.state.to_string())),
        ("message", of.message.clone()),
        ("next step", of.message.as_ref().map(|_| halt_advice(of))),
        ("version", Some(of.version.to_string())),
        ("new agents", Some(format!("version {}", of.serving))),
        ("upgrade", Some(of.upgrade.clone())),
        ("owner", of.owner.clone()),
        ("callable", of.may_call.map(yes_or_no)),
        (
            "schedule",
            schedule.map(|it| format!("{} ({})", it.cron, it.time_zone)),
        ),
        ("schedule key", schedule.and_then(|it| it.key.clone())),
        (
            "next due",
            schedule.and_then(|it| it.next).map(human::timestamp),
        ),
        ("schedule error", schedule.and_then(|it| it.error.clone())),
    ] {
        if let Some(value) = value {
            table.row([name, value.as_str()]);
        }
    }
    table
}

fn yes_or_no(is_true: bool) -> String {
    if is_true { "yes" } else { "no" }.to_owned()
}

fn methods(of: &AgentTypeView) -> Option<Table> {
    let mut table = Table::new([("method", Column::Whole), ("description", Column::Cut)]);
    for (name, schemas) in of.schemas.as_ref()? {
        let description = schemas.description().unwrap_or_default();
        let first_line = description.lines().next().unwrap_or_default();
        table.row([name.as_str(), first_line]);
    }
    Some(table)
}

fn versions(items: &[AgentTypeVersion]) -> Table {
    let mut table = Table::new([
        ("version", Column::Right),
        ("agents", Column::Right),
        ("broken", Column::Right),
        ("age", Column::Right),
        ("note", Column::Cut),
    ]);
    for version in items {
        let note = match version.created {
            None => "too old for a rollback",
            Some(_) if version.rejected => "rejected",
            Some(_) => "",
        };
        table.row([
            version.number.to_string(),
            version.agents.to_string(),
            version.broken.to_string(),
            version
                .created
                .map(|at| human::age(at, now()))
                .unwrap_or_default(),
            note.to_owned(),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use prism_api::Described;

    use super::*;

    #[test]
    fn the_advice_after_a_halt_names_the_namespace() {
        let expected = "`prismctl --namespace text agent rollback text`";
        assert!(halt_advice(&AgentTypeView::sample()).contains(expected));
    }
}
