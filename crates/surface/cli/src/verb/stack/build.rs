//! Builds images with the local Docker, and loads them for Prism's engine.

use std::collections::BTreeMap;

use prism_api::{ImageLoad, routes};
use prism_checkout::{BuiltImage, DiskFiles, ImageBuilder};
use prism_spec::RegistryImage;
use prism_spec::StackEngine;
use prism_stack::BuildInput;

use super::local_work::{blocking, cancel_flag};
use crate::exit::Failure;
use crate::output::CliOutput;
use crate::project::upload::VERIFY_TIMEOUT;
use crate::server::Server;
use crate::{dirs, listing};

fn builder() -> ImageBuilder {
    let mut builder = ImageBuilder::new(None);
    builder.limits.cancel = cancel_flag();
    builder
}

/// Returns the built images by service. If building is impossible, the services use their `image`.
pub(super) async fn build_all(
    stack: &str,
    builds: &[BuildInput],
    engine: StackEngine,
    directory: &DiskFiles,
    server: &Server,
    out: &CliOutput,
) -> Result<BTreeMap<String, String>, Failure> {
    let nodes = match engine {
        StackEngine::Prism => local_nodes(server).await?,
        StackEngine::Docker => Vec::new(),
    };
    let obstacle = match blocking(|| Ok(builder().check()?)).await {
        Err(e) => Some(e.message().to_owned()),
        Ok(()) => (engine == StackEngine::Prism && nodes.is_empty())
            .then(|| "no node runs on this machine to load the image".to_owned()),
    };
    let mut images = BTreeMap::new();
    for build in builds {
        if let Some(obstacle) = &obstacle {
            out.note(&fallback_warning(build, obstacle)?);
            continue;
        }
        let image = build_one(stack, build, directory, out).await?;
        images.insert(build.service.clone(), image.reference.clone());
        if engine == StackEngine::Prism {
            load(image, nodes.clone(), server, out).await?;
        }
    }
    Ok(images)
}

pub(super) fn fallback_warning(build: &BuildInput, obstacle: &str) -> Result<String, Failure> {
    let problem = format!(
        "{}: cannot build service {}: {obstacle}",
        build.location, build.service
    );
    match &build.image {
        Some(image) => Ok(format!("warning: {problem}; using the image {image}")),
        None => Err(Failure::invalid(problem).next(format!(
            "build `{}` with Docker, push the image or load it with `prismctl image load`, and set the service's `image`",
            build.context
        ))),
    }
}

async fn build_one(
    stack: &str,
    build: &BuildInput,
    directory: &DiskFiles,
    out: &CliOutput,
) -> Result<BuiltImage, Failure> {
    out.note(&format!("building service {}", build.service));
    let repository = prism_stack::stack_name(&format!("{stack}-{}", build.service)).to_string();
    let (build, directory, out) = (build.clone(), directory.clone(), out.clone());
    blocking(move || {
        let mut progress =
            |line: &str| out.note(&format!("[{}] {}", build.service, line.trim_end()));
        Ok(builder().build(&build, &directory, &repository, &mut progress)?)
    })
    .await
}

/// The connected nodes on this machine. A node loads images only from its own disk.
async fn local_nodes(server: &Server) -> Result<Vec<String>, Failure> {
    let nodes = listing::fetch_all(server, routes::NodeList, u32::MAX).await?;
    let system = rustix::system::uname();
    let hostname = system.nodename().to_str().ok();
    Ok(nodes
        .into_iter()
        .filter(|node| node.facts.as_ref().map(|facts| &*facts.hostname) == hostname)
        .map(|node| node.name)
        .collect())
}

/// Loads the image on the nodes that lack it. The reference contains the image's ID, so a node that
/// has the name has the same image.
async fn load(
    image: BuiltImage,
    mut nodes: Vec<String>,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let name = image.reference.clone();
    let canonical = |name: &str| {
        RegistryImage::parse(name).map_or_else(|_| name.to_owned(), |image| image.name())
    };
    for stored in listing::fetch_all(server, routes::ImageList, u32::MAX).await? {
        if canonical(&stored.name) == canonical(&name) {
            nodes.retain(|node| !stored.nodes.contains(node));
        }
    }
    if nodes.is_empty() {
        return Ok(());
    }
    // The temporary directory is often in memory, and an image can be large.
    let parent = dirs::state()
        .unwrap_or_else(std::env::temp_dir)
        .join("builds");
    let scratch = dirs::create_private(&parent)
        .and_then(|()| tempfile::tempdir_in(&parent))
        .map_err(|e| {
            Failure::file(format!(
                "cannot save the image in {}: {e}",
                parent.display()
            ))
        })?;
    let archive = scratch.path().join("image.tar");
    let path = archive.display().to_string();
    blocking(move || Ok(builder().save(&image, &archive)?)).await?;
    for node in nodes {
        out.note(&format!("loading {name} on node {node}"));
        let body = ImageLoad {
            path: path.clone(),
            name: Some(name.clone()),
            node: Some(node),
        };
        server
            .request(routes::ImageLoad.json(&body).extra_timeout(VERIFY_TIMEOUT))
            .await?;
    }
    Ok(())
}
