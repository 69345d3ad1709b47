//! `image`: manage container images on the nodes.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use prism_api::{ImageLoad, ImageView, routes};
use prism_types::Backoff;

use crate::exit::{CliResult, Exit, Failure};
use crate::listing::{WatchArgs, show};
use crate::output::{CliOutput, Column, Table};
use crate::server::Server;

/// Large images take long to download and unpack.
const IMAGE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(6 * 3_600);

/// Pull, load, list and remove container images.
#[derive(Subcommand, Debug)]
#[command(after_help = "\
Examples:
  prismctl image load ./alpine.tar --name alpine
  prismctl image load /srv/images/python-layout --node n1
  prismctl image pull python:3.12-slim
  prismctl image ls

The built-in image `host` is always available. It is the node's own /usr,
mounted read-only.")]
pub enum ImageCommand {
    /// Load an OCI archive or layout directory from the nodes' own disks
    Load {
        /// Archive or directory; relative paths are resolved from the current directory
        path: PathBuf,
        /// Image name [default: from the archive]
        #[arg(long)]
        name: Option<String>,
        /// Load only on this node, by name or ID [default: all connected nodes]
        #[arg(long)]
        node: Option<String>,
    },
    /// Pull the current version of an image; jobs and sandboxes pull missing images automatically
    Pull {
        /// Image reference, such as python:3.12-slim
        name: String,
        /// Pull only on this node [default: all connected nodes]
        #[arg(long)]
        node: Option<String>,
    },
    /// Remove an unused image
    Rm {
        /// Image name
        name: String,
    },
    /// List the images and the nodes that have them
    Ls(WatchArgs),
}

/// Runs an `image` subcommand.
pub async fn run(command: ImageCommand, server: &Server, out: &CliOutput) -> CliResult {
    match command {
        ImageCommand::Load { path, name, node } => {
            let body = ImageLoad {
                path: absolute(&path)?,
                name,
                node,
            };
            let (image, response) = server
                .fetch(routes::ImageLoad.json(&body).extra_timeout(IMAGE_TIMEOUT))
                .await?;
            out.doc(&response, || table(std::slice::from_ref(&image)))?;
        }
        ImageCommand::Pull { name, node } => {
            let request = routes::ImagePull
                .json(&prism_api::ImagePull {
                    name: name.clone(),
                    node,
                })
                .extra_timeout(IMAGE_TIMEOUT);
            let (image, response) =
                with_progress(server, Some(&name), server.fetch(request)).await?;
            out.doc(&response, || table(&[image]))?;
        }
        ImageCommand::Rm { name } => {
            server
                .request(
                    routes::ImageRemove
                        .at(&name)
                        .extra_timeout(crate::project::upload::VERIFY_TIMEOUT),
                )
                .await?;
            out.note(&format!("removed image {name}"));
        }
        ImageCommand::Ls(watch) => {
            let rows = |images: Vec<ImageView>| table(&images);
            show(server, out, routes::ImageList, 1_000_000, watch, rows).await?;
        }
    }
    Ok(Exit::Ok)
}

/// Runs `work` while showing the nodes' progress in pulling an image.
pub async fn with_progress<T>(
    server: &Server,
    image: Option<&str>,
    work: impl Future<Output = T>,
) -> T {
    let image = image
        .filter(|name| *name != "host")
        .and_then(|name| prism_spec::RegistryImage::parse(name).ok())
        .map(|image| image.name());
    let report = async {
        let backoff = Backoff::from_millis(1_000, 60_000);
        let (mut progress, mut interval) = (crate::project::Progress::new(), backoff.first);
        loop {
            tokio::time::sleep(interval).await;
            let all = server
                .call(routes::PullList)
                .await
                .map(|page| page.items)
                .unwrap_or_default();
            interval = backoff.after(interval);
            if let Some(pull) = all.iter().find(|pull| Some(&pull.name) == image.as_ref()) {
                let phase = if pull.done < pull.total {
                    "pulling"
                } else {
                    "unpacking"
                };
                progress.report(
                    &format!("{phase} {} on {}", pull.name, pull.node),
                    pull.done,
                    pull.total,
                );
                interval = backoff.first;
            }
        }
    };
    tokio::select! {
        done = Box::pin(work) => done,
        never = report, if image.is_some() => never,
    }
}

fn absolute(path: &Path) -> Result<String, Failure> {
    if path == Path::new("-") {
        return Err(Failure::usage(
            "nodes read an image from their own disks, not from standard input: save it to a file there",
        ));
    }
    let resolved = match path.iter().any(|part| part == "..") && path.exists() {
        true => path.canonicalize(),
        false => std::path::absolute(path),
    };
    let resolved =
        resolved.map_err(|e| Failure::file(format!("{} is not a path: {e}", path.display())))?;
    resolved.into_os_string().into_string().map_err(|p| {
        Failure::usage(format!(
            "the path {} is not UTF-8, so it cannot be sent",
            p.display()
        ))
    })
}

fn table(images: &[ImageView]) -> Table {
    let mut t = Table::new([("name", Column::Cut), ("nodes", Column::Cut)]);
    for image in images {
        t.row([image.name.clone(), image.nodes.join(", ")]);
    }
    t
}
