//! Stores secrets and network settings as in-memory files, which stay off the disk but survive
//! daemon restarts.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::PathBuf;

use prism_egress::{Credential, Settings};
use prism_fs::{entries, private_dir, replace};
use prism_protocol::DataRequest;
use prism_spec::{Attachments, ContainerOptions, InstanceSpec, SecretUse};
use prism_types::{Env, Id, InstanceId, MessageMarker, NodeId, RunId, RunNote, RunReport};

use super::ownership::FileOwner;
use super::{StagedInputs, StagingOwner, model_apis};
use crate::Config;
use crate::session::WorkerShared;

/// Placeholder for a secret that stays outside the sandbox. Clients refuse to send a request if the
/// variable has no value.
pub(super) const PLACEHOLDER: &str = "added-by-prism";
const TUN: &str = "/dev/net/tun";
const CA_BUNDLE_PATH: &str = "/run/prism-roots.pem";
const CA_BUNDLE_VARIABLES: [&str; 7] = [
    "AWS_CA_BUNDLE",
    "CURL_CA_BUNDLE",
    "GIT_SSL_CAINFO",
    "NODE_EXTRA_CA_CERTS",
    "PIP_CERT",
    "REQUESTS_CA_BUNDLE",
    "SSL_CERT_FILE",
];
const SYSTEM_CA_BUNDLE: &str = "etc/ssl/certs/ca-certificates.crt";
const SHM_DIR: &str = "/dev/shm";

/// Where the values of secrets come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SecretSource {
    Leader,
    /// The values of the owner's previous run.
    Staged,
}

/// Whether an earlier run left all values. A reboot removes them.
pub(crate) fn are_staged(config: &Config, owner: Id, attached: &Attachments) -> bool {
    let values = dir(config, owner).join("values");
    attached
        .secrets
        .iter()
        .all(|secret| values.join(&secret.name).exists())
}

/// Adds the destinations that the network rules blocked to the report of a failure.
pub(crate) fn note_blocked_connections(
    config: &Config,
    owner: Id,
    run: &RunId,
    report: &mut RunReport,
) {
    let destinations = prism_egress::take_refusals(&dir(config, owner), run);
    if let Some(destinations) = destinations.filter(|_| report.failure().is_some()) {
        report.add_note(
            RunNote::NetworkBlocked,
            &format!("{} {destinations}", MessageMarker::NetworkBlocked),
        );
    }
}

/// Calls [`note_blocked_connections`] with the run ID that the relay uses for an instance.
pub(crate) fn note_instance_blocked(config: &Config, id: InstanceId, report: &mut RunReport) {
    note_blocked_connections(config, id.0, &RunId::sandbox(id), report);
}

fn prefix(node: NodeId) -> String {
    format!("prism-{node}-")
}

pub(crate) fn dir(config: &Config, owner: Id) -> PathBuf {
    format!("{SHM_DIR}/{}{owner}", prefix(config.node)).into()
}

pub(crate) fn remove(config: &Config, owner: Id) {
    // The directory usually does not exist.
    let _ = fs::remove_dir_all(dir(config, owner));
}

/// Removes the secrets of owners for which `is_wanted` is false.
pub(crate) fn keep_only(node: NodeId, is_wanted: impl Fn(Id) -> bool) {
    for (name, dir) in entries(SHM_DIR.as_ref()) {
        if name
            .strip_prefix(&prefix(node))
            .and_then(|id| id.parse().ok())
            .is_some_and(|owner| !is_wanted(owner))
        {
            let _ = fs::remove_dir_all(dir);
        }
    }
}

/// Holds one file for each of the [`values`].
pub(super) fn given_dir(config: &Config, owner: Id) -> PathBuf {
    dir(config, owner).join("given")
}

/// The values that a job or sandbox was given.
pub(crate) fn values(config: &Config, owner: Id) -> Vec<Vec<u8>> {
    entries(&given_dir(config, owner))
        .flat_map(|(_, path)| fs::read(path))
        .collect()
}

/// Adds a value to those that [`values`] returns.
pub(crate) fn add_value(config: &Config, owner: Id, value: &[u8]) -> io::Result<()> {
    let dir = dir(config, owner);
    ensure_private_dir(&dir)?;
    let digest = prism_objects::sha256_of(value)?.0;
    replace(&given_dir(config, owner).join(digest), value)
}

/// Reads a secret as text for a variable or header, without trailing newlines or a byte order mark.
pub(super) fn text(config: &Config, owner: Id, name: &str) -> io::Result<String> {
    let text = String::from_utf8(fs::read(dir(config, owner).join("values").join(name))?)
        .ok()
        .filter(|text| !text.contains('\0'));
    let text = text.ok_or_else(|| {
        io::Error::other(format!(
            "{name} is not UTF-8 text: set it to a text value, or mount it as a `file`"
        ))
    })?;
    Ok(text
        .trim_start_matches('\u{feff}')
        .trim_end_matches(['\r', '\n'])
        .to_owned())
}

/// Returns the environment variables for the staged secrets, model APIs and CA bundle.
pub(crate) fn variables(config: &Config, owner: Id, attached: &Attachments) -> io::Result<Env> {
    let mut env = Env::default();
    for secret in &attached.secrets {
        let stays_outside = secret.host.is_some() || attached.model_api_of(secret).is_some();
        match &secret.env {
            Some(name) if stays_outside => env.set(name, PLACEHOLDER),
            Some(name) => env.set(name, text(config, owner, &secret.name)?),
            None => {}
        }
    }
    if attached.intercepts_tls() {
        env.extend(CA_BUNDLE_VARIABLES.map(|name| (name, CA_BUNDLE_PATH)));
    }
    model_apis::add_variables(attached, &mut env);
    Ok(env)
}

/// Returns the mode of a secret file: world-readable, unless programs reject that, as for private
/// keys. On the host, its directory protects it.
fn file_mode(at: &str, value: &[u8]) -> u32 {
    let needs_private_mode = memchr::memmem::find(value, b"PRIVATE KEY--").is_some()
        && !value.starts_with(b"{")
        || at.ends_with("pgpass")
        || at.ends_with(".netrc");
    if !needs_private_mode || at.starts_with("/home/") || owners_are_unmapped() {
        return 0o444;
    }
    0o400
}

/// Before Linux 6.3, tmpfs lacks ID-mapped mounts, so sandboxes started by root cannot own its files.
fn owners_are_unmapped() -> bool {
    let release = rustix::system::uname()
        .release()
        .to_string_lossy()
        .into_owned();
    let version: Vec<u32> = release
        .split('.')
        .map_while(|part| part.parse().ok())
        .take(2)
        .collect();
    rustix::process::geteuid().is_root() && version < vec![6, 3]
}

/// Sets the modes and owners of an instance's secret files.
pub(crate) fn apply_access(
    shared: &WorkerShared,
    id: Id,
    spec: &InstanceSpec,
    has_image: bool,
) -> io::Result<()> {
    // An image's entrypoint may switch to any user.
    if spec.program().is_some() && (has_image || spec.user().is_some())
        || spec.attached.start.may_change_user()
    {
        share_files(&shared.config, id)?;
    }
    for (n, secret) in spec.attached.secrets.iter().enumerate() {
        let Some(access) = secret
            .file
            .as_ref()
            .and_then(|at| spec.options.secret_access.get(at))
        else {
            continue;
        };
        let owner = match access.owner {
            _ if spec.needs_isolation() && owners_are_unmapped() => FileOwner::Unknown,
            Some((uid, gid)) => FileOwner::from_ids(uid, gid),
            None => FileOwner::of_program(shared, spec),
        };
        let file = fs::File::open(dir(&shared.config, id).join(format!("files/{n}")))?;
        owner.apply(&file, access.mode)?;
    }
    Ok(())
}

/// Lets every user inside read the secret files. On the host, their directory still guards them.
pub(crate) fn share_files(config: &Config, owner: Id) -> io::Result<()> {
    entries(&dir(config, owner).join("files"))
        .try_for_each(|(_, path)| fs::set_permissions(path, fs::Permissions::from_mode(0o444)))
}

/// Whether work starts with a relay. A sandbox that has no rules yet must still start on a node
/// that cannot run one.
pub(crate) fn uses_relay(attached: &Attachments) -> bool {
    let open_tun = || fs::File::options().read(true).write(true).open(TUN);
    attached.has_network() || attached.network_updates && open_tun().is_ok()
}

pub(super) fn stage(
    shared: &WorkerShared,
    owner: StagingOwner<'_>,
    (image, attached, options): (&prism_spec::ImageRef, &Attachments, &ContainerOptions),
    source: SecretSource,
    staged: &mut StagedInputs,
) -> io::Result<()> {
    if attached.secrets.is_empty() && !uses_relay(attached) {
        return Ok(());
    }
    let (config, dir) = (&shared.config, dir(&shared.config, owner.id));
    ensure_private_dir(&dir)?;
    let credentials = stage_values(shared, owner.id, attached, source, staged)?;
    let settings = Settings {
        allow: attached.network.clone(),
        publish: attached.publish.clone(),
        credentials,
        dns: options.dns.clone(),
        proxy: config.offers.egress_proxy.clone(),
        ingress: staged.ingress.take(),
        meter: model_apis::meter_settings(config, owner, attached)?,
        meter_link: staged.meter_link.take(),
    };
    staged.env = variables(config, owner.id, attached)?;
    if uses_relay(attached) {
        let files = settings.write(&dir, prism_downloads::roots_pem)?;
        staged.network = Some(dir);
        super::resolver::stage_relay(&files.resolver, &options.dns_search, staged)?;
        if let Some(roots) = files.roots {
            let image_bundle =
                super::images::read(shared, image, SYSTEM_CA_BUNDLE).unwrap_or_default();
            io::Write::write_all(
                &mut fs::File::options().append(true).open(&roots)?,
                &image_bundle,
            )?;
            staged.layers.push(ca_bundle_layer(
                &roots,
                &super::owner_dir(config, owner.id),
            )?);
            staged.mount(roots, CA_BUNDLE_PATH, true);
        }
    }
    Ok(())
}

/// Stores the values and mounts the secret files. Returns the headers that the relay adds.
fn stage_values(
    shared: &WorkerShared,
    owner: Id,
    attached: &Attachments,
    source: SecretSource,
    staged: &mut StagedInputs,
) -> io::Result<Vec<Credential>> {
    let (config, dir) = (&shared.config, dir(&shared.config, owner));
    let mut credentials = Vec::new();
    for (n, secret) in attached.secrets.iter().enumerate() {
        SecretUse::check_name(&secret.name).map_err(io::Error::other)?;
        let value: Vec<u8> = match source {
            SecretSource::Staged => fs::read(dir.join("values").join(&secret.name))?,
            SecretSource::Leader => {
                let request = DataRequest::Secret(owner, secret.name.clone());
                shared.data_requester.call(request)?.into_bytes().into()
            }
        };
        replace(&dir.join("values").join(&secret.name), &value)?;
        // Keep every version for redaction, because running tasks may have an earlier value.
        add_value(config, owner, &value)?;
        if let Some(at) = &secret.file {
            let path = dir.join("files").join(n.to_string());
            replace(&path, &value)?;
            fs::set_permissions(&path, fs::Permissions::from_mode(file_mode(at, &value)))?;
            staged.mount(path, at, true);
        }
        if let Some(((scheme, host), header)) = secret
            .host
            .as_ref()
            .and_then(|host| host.split_once("://"))
            .zip(secret.header.as_ref())
        {
            let header = header.replace(SecretUse::VALUE, &text(config, owner, &secret.name)?);
            if header.contains(char::is_control) {
                return Err(io::Error::other(format!(
                    "{} contains line breaks or control characters, so it cannot be used in a header",
                    secret.name
                )));
            }
            credentials.push(Credential {
                host: host.parse().map_err(io::Error::other)?,
                tls: scheme == "https",
                header,
            });
        }
    }
    Ok(credentials)
}

/// Builds a layer with the system CA bundle, for programs that ignore the variables. Unlike a
/// mount, a layer lets package managers replace the file.
fn ca_bundle_layer(roots: &std::path::Path, owner_dir: &std::path::Path) -> io::Result<PathBuf> {
    let pem = fs::read(roots)?;
    let layer = owner_dir
        .join("roots")
        .join(prism_objects::sha256_of(&pem[..])?.0);
    let file = layer.join(SYSTEM_CA_BUNDLE);
    if !file.exists() {
        replace(&file, &pem)?;
    }
    for path in file.ancestors().take_while(|path| path.starts_with(&layer)) {
        fs::set_permissions(
            path,
            fs::Permissions::from_mode(if path == file { 0o644 } else { 0o755 }),
        )?;
    }
    Ok(layer)
}

/// Creates a private directory and verifies its owner and mode, because any user could have created it first.
pub(super) fn ensure_private_dir(dir: &std::path::Path) -> io::Result<()> {
    private_dir(dir)?;
    let metadata = fs::symlink_metadata(dir)?;
    if !metadata.is_dir()
        || metadata.uid() != rustix::process::geteuid().as_raw()
        || metadata.mode() & 0o077 != 0
    {
        return Err(io::Error::other(format!(
            "{} must be a directory that only this user can access",
            dir.display()
        )));
    }
    Ok(())
}
