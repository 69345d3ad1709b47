//! The contexts file: saved cluster addresses and credentials, written by `context` and `prismd`. Only its
//! owner can read it, and it is replaced atomically.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use prism_client::TlsOptions;
use prism_types::Name;
use serde::{Deserialize, Serialize};

use crate::dirs;

/// A larger file is not one of ours.
const SIZE_MAX: u64 = 1 << 20;

/// One known cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Context {
    /// Address of its API, such as `http://127.0.0.1:8008`.
    pub api: String,
    /// The bearer token, whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The namespace to work in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<Name>,
    /// SHA-256 of the key of the server or of an authority above it, for `https`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pin: Option<String>,
    /// A file of authorities (PEM) instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
    /// A file with the certificate that is shown (PEM).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cert: Option<PathBuf>,
    /// A file with its key (PEM).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<PathBuf>,
}

impl Context {
    /// What the client is told of it for `https`.
    pub fn trusted(&self) -> TlsSettings {
        TlsSettings {
            pin: self.pin.clone(),
            ca: self.ca.clone(),
            cert: self.cert.clone(),
            key: self.key.clone(),
        }
    }
}

/// How a server with `https` is known, and what is shown to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsSettings {
    /// As of [`Context::pin`].
    pub pin: Option<String>,
    /// As of [`Context::ca`].
    pub ca: Option<PathBuf>,
    /// As of [`Context::cert`].
    pub cert: Option<PathBuf>,
    /// As of [`Context::key`].
    pub key: Option<PathBuf>,
}

impl TlsSettings {
    /// With the contents of the files.
    ///
    /// # Errors
    /// When one cannot be read, or a certificate comes without its key.
    pub fn read(&self) -> Result<TlsOptions, ContextError> {
        let read = |path: &PathBuf| {
            let bytes = std::fs::read(path);
            bytes.map_err(|e| ContextError(format!("cannot read {}: {e}", path.display())))
        };
        let certificate = match (&self.cert, &self.key) {
            (Some(cert), Some(key)) => Some((read(cert)?, read(key)?)),
            (None, None) => None,
            _ => {
                let why =
                    "a certificate and its key must be given together: --cert FILE --key FILE";
                return Err(ContextError(why.to_owned()));
            }
        };
        Ok(TlsOptions {
            pin: self.pin.clone(),
            authorities: self.ca.as_ref().map(read).transpose()?,
            certificate,
            pin_now: None,
            allows_clear_text: std::env::var_os("PRISM_CLEAR_TEXT").is_some_and(|said| said == "1"),
        })
    }
}

/// The contents of the contexts file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Contexts {
    /// The one that is used when nothing else is said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<Name>,
    /// All, by name.
    #[serde(default)]
    pub contexts: BTreeMap<Name, Context>,
}

/// Why the contexts file could not be read or written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContextError(String);

impl std::fmt::Display for ContextError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for ContextError {}

/// Where the file is: `$XDG_CONFIG_HOME/prism/contexts.toml`.
///
/// # Errors
/// When neither the variable nor a home directory is known.
pub fn path() -> Result<PathBuf, ContextError> {
    dirs::config().map(|d| d.join("contexts.toml")).ok_or_else(|| {
        ContextError(
            "cannot locate the contexts file: XDG_CONFIG_HOME is not set and there is no writable home directory"
                .to_owned(),
        )
    })
}

/// Adds or replaces a context in the user's file, and makes it current if `make_current`.
///
/// # Errors
/// When the file cannot be read, is not a contexts file, or cannot be written; then it is as it was.
pub fn save(name: &Name, context: Context, make_current: bool) -> Result<PathBuf, ContextError> {
    let path = path()?;
    change(&path, |all| {
        all.contexts.insert(name.clone(), context);
        if make_current {
            all.current = Some(name.clone());
        }
        Ok(())
    })?;
    Ok(path)
}

/// The name of the throw-away node's context.
pub const DEV: &str = "dev";

/// Makes the context of a throw-away node current, and answers what was before, if that was another.
///
/// # Errors
/// As [`save`].
pub fn save_dev(context: Context) -> Result<(PathBuf, Name, Option<Name>), ContextError> {
    let path = path()?;
    let name: Name = DEV.parse().map_err(|e| ContextError(format!("{e}")))?;
    let mut before = None;
    change(&path, |all| {
        all.contexts.insert(name.clone(), context);
        before = all.current.replace(name.clone());
        Ok(())
    })?;
    let before = before.filter(|before| *before != name);
    Ok((path, name, before))
}

/// Makes the context current again that was before a throw-away node's, unless another is by now.
///
/// # Errors
/// As [`save`].
pub fn leave_dev(before: Name) -> Result<(), ContextError> {
    change(&path()?, |all| {
        let is_dev = all
            .current
            .as_ref()
            .is_some_and(|name| name.as_str() == DEV);
        if is_dev && all.contexts.contains_key(&before) {
            all.current = Some(before);
        }
        Ok(())
    })
}

/// Gives the contexts of one server its new pin and token, where they have the old ones.
///
/// # Errors
/// As [`save`].
pub fn renew(old: &Context, new: &Context) -> Result<(), ContextError> {
    change(&path()?, |all| {
        for context in all.contexts.values_mut().filter(|c| c.api == old.api) {
            if context.pin == old.pin {
                context.pin.clone_from(&new.pin);
            }
            if context.token == old.token {
                context.token.clone_from(&new.token);
            }
        }
        Ok(())
    })
}

/// No context is current any more if the one that is has this token, and leads to a server of this machine that is off.
///
/// # Errors
/// As [`save`].
pub fn leave_server(token: &str) -> Result<(), ContextError> {
    change(&path()?, |all| {
        let is_it = |c: &Context| {
            c.token.as_deref() == Some(token)
                && on_loopback(&c.api).is_some()
                && !answers_here(&c.api)
        };
        all.current
            .take_if(|name| all.contexts.get(name).is_some_and(is_it));
        Ok(())
    })
}

pub(crate) fn on_loopback(api: &str) -> Option<std::net::SocketAddr> {
    let address: std::net::SocketAddr = api.rsplit('/').next()?.parse().ok()?;
    address.ip().is_loopback().then_some(address)
}

/// Whether a context leads to another server than the one that has started, which may still be used.
fn is_anothers(known: &Context, started: &Context) -> bool {
    let is_here = on_loopback(&known.api).is_some();
    known.api != started.api
        && known.token != started.token
        && (!is_here || answers_here(&known.api))
}

/// Lets a context that a server had before, under whatever name, lead to where it listens now.
fn update_address(known: &mut Context, started: &Context) {
    let Some(before) = on_loopback(&known.api) else {
        return;
    };
    let is_same_port = started.api.ends_with(&format!(":{}", before.port()));
    if known.api != started.api && (is_same_port || !answers_here(&known.api)) {
        let namespace = known.namespace.take();
        *known = Context {
            namespace,
            ..started.clone()
        };
    }
}

/// Adds or renews the context of a server that has started: under its name, else the one that it had, else `local`. `prismctl` goes on with
/// the one that it uses, unless this one is new and started `by_hand`: nobody reads what a service says of that. Where another server has the name, this one gets its port added to it. Answers the name, and
/// whether this one is current now.
///
/// # Errors
/// As [`save`].
pub fn save_started(
    given: Option<&Name>,
    mut context: Context,
    by_hand: bool,
) -> Result<(PathBuf, Name, bool), ContextError> {
    let path = path()?;
    let mut current = false;
    let mut name: Name = given
        .map_or("local", Name::as_str)
        .parse()
        .map_err(|e| ContextError(format!("{e}")))?;
    change(&path, |all| {
        let is_own = |known: &Context| known.token == context.token;
        for known in all.contexts.values_mut().filter(|known| is_own(known)) {
            update_address(known, &context);
        }
        if given.is_none()
            && !all.contexts.get(&name).is_some_and(is_own)
            && let Some((before, _)) = all
                .contexts
                .iter()
                .find(|(name, known)| is_own(known) && name.as_str() != DEV)
        {
            name = before.clone();
        }
        let named = all.contexts.get(&name);
        if named.is_some_and(|other| is_anothers(other, &context)) {
            let port = context.api.rsplit(':').next().unwrap_or_default();
            if let Ok(other) = format!("{name}-{port}").parse() {
                name = other;
            }
            all.contexts.insert(name.clone(), context);
            return Ok(());
        }
        context.namespace = named
            .filter(|known| is_own(known))
            .and_then(|known| known.namespace.clone())
            .or(context.namespace.take());
        let used = all.current.as_ref().and_then(|name| all.contexts.get(name));

        // A throw-away node that was killed could not give way.
        let is_gone = |used: &Context| used.api == context.api || !answers_here(&used.api);
        let was_dev = all
            .current
            .as_ref()
            .is_some_and(|name| name.as_str() == DEV);
        let is_free = used.is_none_or(|used| was_dev && is_gone(used));
        let is_new = all.contexts.insert(name.clone(), context).is_none();
        if (is_new && by_hand) || is_free {
            all.current = Some(name.clone());
        }
        current = all.current.as_ref() == Some(&name);
        Ok(())
    })?;
    Ok((path, name, current))
}

/// The lock of the contexts file. Its time is that of the last start of a server, which may have had nothing new to write.
fn lock_of(path: &Path) -> PathBuf {
    let path = std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    path.with_extension("lock")
}

/// Notes that a server has written its context.
pub fn mark_told(path: &Path) {
    let lock = OpenOptions::new().write(true).open(lock_of(path));
    let _then_commands_wait = lock.and_then(|lock| lock.set_modified(std::time::SystemTime::now()));
}

/// Whether one has done so within this time.
pub(crate) fn was_told_within(time: std::time::Duration) -> bool {
    let told = || {
        std::fs::metadata(lock_of(&path().ok()?))
            .ok()?
            .modified()
            .ok()
    };
    told().is_none_or(|at| at.elapsed().unwrap_or_default() <= time)
}

/// Whether something listens at an address of loopback.
pub(crate) fn answers_here(api: &str) -> bool {
    let patience = std::time::Duration::from_millis(300);
    on_loopback(api)
        .is_some_and(|address| std::net::TcpStream::connect_timeout(&address, patience).is_ok())
}

/// Reads the file; a missing one is empty.
///
/// # Errors
/// When it cannot be read, is too large, is readable by others, or is not a contexts file.
pub fn load(path: &Path) -> Result<Contexts, ContextError> {
    let fail = |why: String| {
        ContextError(format!(
            "cannot read the contexts file {}: {why}",
            path.display()
        ))
    };
    let file = match File::open(path) {
        Ok(file) => file,
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(Contexts::default()),
        Err(e) => return Err(fail(e.to_string())),
    };
    let meta = file.metadata().map_err(|e| fail(e.to_string()))?;
    if !meta.is_file() {
        return Err(fail("it is not a regular file".to_owned()));
    }
    // Kubernetes opens all on a volume to the pod's group at each start.
    let of_a_pod = meta.mode() & 0o777 == 0o660
        && path
            .parent()
            .and_then(|dir| dir.metadata().ok())
            .is_some_and(|dir| dir.mode() & 0o2000 != 0);
    let closed =
        of_a_pod && rustix::fs::chmod(path, rustix::fs::Mode::from_raw_mode(0o600)).is_ok();
    if meta.mode() & 0o077 != 0 && !closed {
        return Err(fail(format!(
            "it contains tokens and other users can access it (mode {:03o}); run: chmod 600 {}",
            meta.mode() & 0o777,
            path.display()
        )));
    }
    let mut text = String::new();
    let read = file.take(SIZE_MAX + 1).read_to_string(&mut text);
    read.map_err(|e| fail(e.to_string()))?;
    if text.len() as u64 > SIZE_MAX {
        return Err(fail(format!("it is larger than {SIZE_MAX} bytes")));
    }
    toml::from_str(&text).map_err(|e| {
        // It quotes the line, which may be the whole file.
        let quoted = e.to_string();
        let told = if quoted.len() > 1_000 {
            e.message()
        } else {
            quoted.trim_end()
        };
        fail(told.to_owned())
    })
}

/// Reads, changes and replaces the file while no other process does.
///
/// # Errors
/// As [`load`], what `f` says, or when it cannot be written; then it is as it was.
pub fn change(
    path: &Path,
    f: impl FnOnce(&mut Contexts) -> Result<(), ContextError>,
) -> Result<(), ContextError> {
    let io = |e: std::io::Error| {
        ContextError(format!(
            "cannot write the contexts file {}: {e}; the file is unchanged",
            path.display()
        ))
    };
    // A link, as to a folder of dotfiles, stays one.
    let path = &std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let dir = path.parent().unwrap_or(Path::new("."));
    dirs::make_private(dir).map_err(io)?;
    let lock = lock_of(path);
    let mut options = OpenOptions::new();
    options.write(true).mode(0o600);
    let lock = match options.clone().create_new(true).open(&lock) {
        Ok(made) => {
            dirs::give_to_owner(&made, dir);
            made
        }
        Err(_) => options
            .create(true)
            .truncate(false)
            .open(&lock)
            .map_err(io)?,
    };
    lock.lock().map_err(io)?;
    let mut all = load(path)?;
    f(&mut all)?;
    let text = toml::to_string(&all).map_err(|e| io(std::io::Error::other(e)))?;
    // Nothing new needs no room on a disk that may have none.
    if std::fs::read(path).is_ok_and(|now| now == text.as_bytes()) {
        return Ok(());
    }
    let part = path.with_extension(format!("{}.part", std::process::id()));
    let written = write_new(&part, text.as_bytes()).and_then(|()| std::fs::rename(&part, path));
    if let Err(e) = written {
        // What is left of the attempt is of no use; the first error is the one to tell.
        let _ = std::fs::remove_file(&part);
        return Err(io(e));
    }
    File::open(dir).and_then(|d| d.sync_all()).map_err(io)
}

fn write_new(path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    match std::fs::remove_file(path) {
        Err(e) if e.kind() != ErrorKind::NotFound => return Err(e),
        _ => {}
    }
    let mut file = OpenOptions::new()
        .create_new(true)
        .write(true)
        .mode(0o600)
        .open(path)?;
    dirs::give_to_owner(&file, path.parent().unwrap_or(Path::new(".")));
    file.write_all(bytes)?;
    file.sync_all()
}

impl ContextError {
    /// An error of a change.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }
}

/// In a server's data directory: the command that makes it known to a `prismctl` that lacks its context.
pub const ADD_CONTEXT: &str = "add-context";

/// Answers that command, and keeps it there if it can.
pub fn note_how_to_add(data: &Path, name: &Name, own: &Context) -> String {
    let pin = own.pin.as_ref().map(|pin| format!(" --pin {pin}"));
    let token = data.join("token").display().to_string();
    let command = format!(
        "prismctl context add {name} --api {}{} --token-file {}",
        crate::output::text::quoted(&own.api),
        pin.unwrap_or_default(),
        crate::output::text::quoted(&token)
    );
    let _only_a_hint_lacks_it = std::fs::write(data.join(ADD_CONTEXT), format!("{command}\n"));
    command
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    fn dev() -> Context {
        Context {
            api: "http://127.0.0.1:8008".into(),
            token: Some("pt1.x.y".into()),
            ..Context::default()
        }
    }

    fn put(path: &Path, text: impl AsRef<[u8]>) {
        std::fs::write(path, text).unwrap();
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600)).unwrap();
    }

    #[test]
    fn a_change_reads_back_and_only_its_owner_may_read_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("deep/er/contexts.toml");
        assert_eq!(load(&path), Ok(Contexts::default()));
        for name in ["dev", "lab"] {
            change(&path, |all| {
                all.current = Some(name.parse().unwrap());
                all.contexts.insert(name.parse().unwrap(), dev());
                Ok(())
            })
            .unwrap();
        }
        let all = load(&path).unwrap();
        assert_eq!(all.current.unwrap().as_str(), "lab");
        assert_eq!(all.contexts.len(), 2);
        assert_eq!(std::fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        let left: Vec<_> = std::fs::read_dir(path.parent().unwrap()).unwrap().collect();
        assert_eq!(left.len(), 2, "the file and its lock: {left:?}");
    }

    #[test]
    fn a_refused_change_leaves_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("contexts.toml");
        put(
            &path,
            "current = \"dev\"\n[contexts.dev]\napi = \"http://h\"\n",
        );
        let before = std::fs::read(&path).unwrap();
        assert!(change(&path, |_| Err(ContextError::new("no"))).is_err());
        assert_eq!(std::fs::read(&path).unwrap(), before);
    }

    #[test]
    fn concurrent_changes_are_all_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("contexts.toml");
        std::thread::scope(|s| {
            for n in 0..8 {
                let path = &path;
                s.spawn(move || {
                    change(path, |all| {
                        all.contexts.insert(format!("c{n}").parse().unwrap(), dev());
                        Ok(())
                    })
                    .unwrap();
                });
            }
        });
        assert_eq!(load(&path).unwrap().contexts.len(), 8);
    }

    #[test]
    fn hostile_files_are_refused_with_the_file_named() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("contexts.toml");
        let deep = format!("current = {}", "[".repeat(100_000));
        let cases: [(&[u8], &str); 8] = [
            (b"current = ", "line 1"),
            (b"curent = \"dev\"", "unknown field `curent`"),
            (b"current = \"../x\"", "not a name"),
            (b"[contexts.\"A B\"]\napi = \"x\"", "not a name"),
            (b"[contexts.dev]\ntoken = \"x\"", "missing field `api`"),
            (b"[contexts.dev]\napi = 5", "invalid type"),
            (b"\xff\xfe", "UTF-8"),
            (deep.as_bytes(), ""),
        ];
        for (content, says) in cases {
            put(&path, content);
            let e = load(&path).unwrap_err().to_string();
            assert!(e.contains(says) && e.contains("contexts.toml"), "{e}");
        }
        put(&path, vec![b'#'; 2 << 20]);
        assert!(load(&path).unwrap_err().to_string().contains("larger"));
        put(&path, "");
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
        assert!(load(&path).unwrap_err().to_string().contains("chmod 600"));
        assert!(
            load(dir.path())
                .unwrap_err()
                .to_string()
                .contains("regular file")
        );
    }
}
