//! `volume`: manage named directories that outlive tasks.

use clap::Subcommand;
use prism_api::{Op, VolumeCreate, VolumeView, routes};
use prism_types::{Bytes, Name};

use crate::exit::{CliResult, Exit};
use crate::impact::ImpactReport;
use crate::listing::{WatchArgs, show};
use crate::output::{CliOutput, Column, Table, human};
use crate::server::Server;

/// Create, list and remove named volumes.
#[derive(Subcommand, Debug)]
#[command(after_help = "\
Examples:
  prismctl volume create cache --size 20Gi
  prismctl volume ls

Work with `volumes: [{name: cache, at: /cache}]` runs on the node that has it.")]
pub enum VolumeCommand {
    /// Create or resize a managed volume
    Create {
        /// Volume name
        name: Name,
        /// Size limit, such as 20Gi
        #[arg(long)]
        size: Bytes,
        /// Create the volume on this node [default: the node with the most free space]
        #[arg(long)]
        node: Option<String>,
    },
    /// List managed volumes and the directories that nodes offer
    Ls(WatchArgs),
    /// Show the state and users of a managed volume
    Get {
        /// Volume name
        name: Name,
        /// Show the copy on this node
        #[arg(long)]
        node: Option<String>,
    },
    /// Remove a managed volume with its files, or abandon a lost one
    Rm {
        /// Remove the copy on this node
        #[arg(long)]
        node: Option<String>,
        /// Volume name
        name: Name,
    },
}

/// Runs a `volume` subcommand.
pub async fn run(command: VolumeCommand, server: &Server, out: &CliOutput) -> CliResult {
    match command {
        VolumeCommand::Create { name, size, node } => {
            let (volume, response) = server
                .fetch(
                    routes::VolumePut
                        .at(name.as_str())
                        .json(&VolumeCreate { size, node }),
                )
                .await?;
            out.doc(&response, || table(vec![volume]))?;
        }
        VolumeCommand::Ls(watch) => {
            show(server, out, routes::VolumeList, 1_000_000, watch, table).await?
        }
        VolumeCommand::Get { name, node } => {
            let request = routes::VolumeGet.at(name.as_str());
            let (volume, response) = server.fetch(request.maybe("node", node)).await?;
            out.doc(&response, || table(vec![volume.clone()]))?;
            if let Some(message) = &volume.message {
                out.note(message);
            }
        }
        VolumeCommand::Rm { node, name } => {
            let preview = ImpactReport::request(Op::VolumeRemove, name.as_str());
            let impact = ImpactReport::fetch(preview.maybe("node", node.as_ref()), server).await?;
            server
                .request(
                    routes::VolumeRemove
                        .maybe("node", node)
                        .at(name.as_str())
                        .extra_timeout(crate::project::upload::VERIFY_TIMEOUT),
                )
                .await?;
            impact.print(out);
            out.note(&format!("removed volume {name}"));
        }
    }
    Ok(Exit::Ok)
}

fn table(items: Vec<VolumeView>) -> Table {
    let mut table = Table::new([
        ("name", Column::Whole),
        ("node", Column::Cut),
        ("namespace", Column::Extra),
        ("used", Column::Right),
        ("size", Column::Right),
        ("kind", Column::Cut),
        ("state", Column::Whole),
        ("users", Column::Cut),
    ]);
    for volume in items {
        let kind = match (volume.owner, &volume.namespace) {
            (Some(owner), _) => format!("deleted with {owner}"),
            (None, Some(_)) => "kept".to_owned(),
            (None, None) => format!(
                "offered{}",
                if volume.read_only { ", read-only" } else { "" }
            ),
        };
        table.row([
            volume.name,
            volume.node,
            volume.namespace.unwrap_or_default(),
            volume.used.map(human::size).unwrap_or_default(),
            volume.size.map(|size| size.to_string()).unwrap_or_default(),
            kind,
            volume
                .state
                .map(|state| state.to_string())
                .unwrap_or_default(),
            volume.users.unwrap_or_default().join(", "),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_volume_without_a_size_is_offered_only_if_it_has_no_namespace() {
        for (namespace, kind) in [(Some("default"), "kept"), (None, "offered")] {
            let volume =
                json!({"name": "db", "node": "n1", "namespace": namespace, "read_only": false});
            let volume = serde_json::from_value(volume).unwrap();
            let text = table(vec![volume]).render(None, |_| None);
            assert!(text.contains(kind), "{text}");
        }
    }
}
