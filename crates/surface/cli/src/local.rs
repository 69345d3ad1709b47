//! State shared by local runs: secrets, and one cache of images, uploads and persistent volumes.

use std::io;
use std::path::PathBuf;

use prism_api::{Op, SecretView};
use prism_client::Ask;
use prism_content::{Registries, entries, replace};
use prism_secrets::SealingKey;
use prism_spec::JobSpec;
use prism_types::TimeMs;

use crate::dirs;
use crate::exit::{Done, Failure};
use crate::output::Out;
use crate::server::Server;

pub fn cache_dir() -> Option<PathBuf> {
    Some(dirs::state()?.join("cache"))
}

/// Those of an embedded node, by the variables that `prismd` reads.
///
/// # Errors
/// When a mirror is none.
pub fn offers() -> Result<prism_daemon::Offers, Failure> {
    let list = |name| {
        Vec::from_iter(
            std::env::var(name)
                .unwrap_or_default()
                .split_terminator(',')
                .map(str::to_owned),
        )
    };
    let (usual, registries) = (
        prism_daemon::Offers::default(),
        Registries::new(&list("PRISM_REGISTRIES"), &list("PRISM_REGISTRY_MIRROR"))
            .map_err(Failure::usage)?,
    );
    let size = list("PRISM_IMAGE_CACHE")
        .first()
        .map(|size| size.parse())
        .transpose()
        .map_err(|e| Failure::usage(format!("PRISM_IMAGE_CACHE: {e}")))?;
    Ok(prism_daemon::Offers {
        registries,
        image_cache: size.unwrap_or(usual.image_cache),
        ..usual
    })
}

/// Does something to the cache, through a node that is there for that.
///
/// # Errors
/// Those of the work, or when no node starts.
pub async fn with_node(out: &Out, work: impl AsyncFnOnce(&Server) -> Done) -> Done {
    let cache = cache_dir().ok_or_else(|| crate::settings::no_server(None))?;
    let data = cache.join(format!("node-{}", std::process::id()));
    dirs::make_private(&data)
        .map_err(|e| Failure::file(format!("cannot create {}: {e}", data.display())))?;
    let node = crate::verb::run::embedded::start(
        (data.clone(), 0),
        prism_daemon::capacity(&cache),
        None,
        out,
    )
    .await?;
    let done = crate::verb::job::interruptible(work(&node.server(out)?)).await;
    node.stop().await;
    let _holds_nothing = std::fs::remove_dir_all(data);
    Ok(done?.unwrap_or(crate::exit::Exit::Interrupted))
}

/// Sealed in the state directory, with a key in that of the settings.
pub struct Secrets(PathBuf);

impl Secrets {
    pub fn here() -> io::Result<Self> {
        Ok(Self(
            dirs::state()
                .ok_or(io::ErrorKind::NotFound)?
                .join("secrets"),
        ))
    }

    fn key(&self) -> io::Result<SealingKey> {
        let path = dirs::config()
            .ok_or(io::ErrorKind::NotFound)?
            .join("secrets.key");
        prism_content::private_dir(&self.0)?;
        let turn = std::fs::File::open(&self.0)?;
        turn.lock()?;
        if !path.exists() {
            replace(&path, &SealingKey::generate().0)?;
        }
        std::fs::read(&path)?
            .try_into()
            .map(SealingKey)
            .map_err(|_| io::Error::other(format!("{} is not a valid key", path.display())))
    }

    pub fn set(&self, name: &str, value: &[u8]) -> io::Result<()> {
        replace(&self.0.join(name), &self.key()?.seal("", name, value))
    }

    pub fn remove(&self, name: &str) -> io::Result<()> {
        std::fs::remove_file(self.0.join(name))
    }

    pub fn list(&self) -> Vec<SecretView> {
        let changed = |path: PathBuf| {
            path.metadata().map_or(0, |meta| {
                std::os::unix::fs::MetadataExt::mtime(&meta).unsigned_abs() * 1_000
            })
        };
        std::collections::BTreeMap::from_iter(entries(&self.0))
            .into_iter()
            .map(|(name, path)| SecretView {
                name,
                namespace: "default".to_owned(),
                updated: TimeMs(changed(path)),
            })
            .collect()
    }

    /// Gives an embedded node those that a job names.
    pub async fn give(server: &Server, spec: &JobSpec) -> Result<(), Failure> {
        for name in spec.attached.secrets.iter().map(|secret| &secret.name) {
            let value = Self::here().ok().and_then(|all| {
                let sealed = std::fs::read(all.0.join(name)).ok()?;
                all.key().ok()?.open("", name, &sealed)
            });
            let value = value.ok_or_else(|| {
                Failure::invalid(format!("secrets: {name} is not set for local runs"))
                    .next(format!("prismctl secret set {name} --local"))
            })?;
            server
                .ask(
                    Ask::new(Op::SecretSet)
                        .at(name)
                        .query("namespace", &spec.namespace)
                        .bytes(value),
                )
                .await?;
        }
        Ok(())
    }
}
