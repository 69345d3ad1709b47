//! Builds a minimal `/etc` for sandboxes that use host programs. Never includes the host's accounts
//! or keys.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::Path;

/// Files generated for sandboxes, as (name, content).
const GENERATED_FILES: &[(&str, &str)] = &[
    (
        "passwd",
        "root:x:0:0:root:/root:/bin/sh\nwww-data:x:33:33::/var/www:/usr/sbin/nologin\nuser:x:900:900::/home/user:/bin/sh\nnobody:x:65534:65534:nobody:/nonexistent:/usr/sbin/nologin\n",
    ),
    (
        "group",
        "root:x:0:\ntty:x:5:\nsudo:x:27:\nwww-data:x:33:\nusers:x:100:\nuser:x:900:\nnogroup:x:65534:\n",
    ),
    // No account has a password, but `su` requires the shadow and limits files.
    (
        "shadow",
        "root:*:19000:0:99999:7:::\nwww-data:*:19000:0:99999:7:::\nuser:*:19000:0:99999:7:::\nnobody:*:19000:0:99999:7:::\n",
    ),
    ("security/limits.conf", ""),
    ("hosts", "127.0.0.1 localhost\n::1 localhost\n"),
    ("resolv.conf", ""),
    // Let root and other users share Git repositories.
    ("gitconfig", "[safe]\n\tdirectory = *\n"),
    // A login shell resets the locale and the `PATH` entry for `sudo`, so restore them.
    (
        "profile",
        r#"PATH=/run/prism/bin:${PATH#/run/prism/bin:}
export LANG="${LANG:-C.UTF-8}"
if [ -n "${PS1-}" ] && [ -n "${BASH-}" ] && [ -r /etc/bash.bashrc ]; then . /etc/bash.bashrc; fi
for part in /etc/profile.d/*.sh; do if [ -r "$part" ]; then . "$part"; fi; done
unset part
"#,
    ),
    (
        "nsswitch.conf",
        "passwd: files\ngroup: files\nhosts: files dns\n",
    ),
];

/// Program and library configuration copied from the host, often the target of symlinks in `/usr`.
/// None of these normally holds passwords.
const HOST_CONFIGS: &[&str] = &[
    "ImageMagick-6",
    "ImageMagick-7",
    "OpenCL",
    "R",
    "X11",
    "adduser.conf",
    "alternatives",
    "authselect",
    "bash.bashrc",
    "chromium.d",
    "crypto-policies",
    "debian_version",
    "fonts",
    "gai.conf",
    "gdb",
    "ghostscript",
    "groff",
    "host.conf",
    "inputrc",
    "java",
    "ld.so.cache",
    "ld.so.conf",
    "libreoffice",
    "locale.alias",
    "localtime",
    "login.defs",
    "magic",
    "mailcap",
    "manpath.config",
    "maven",
    "matplotlibrc",
    "mime.types",
    "networks",
    "nginx/mime.types",
    "octave",
    "octave.conf",
    "odbcinst.ini",
    "openmpi",
    "os-release",
    "pam.d",
    "papersize",
    "perl",
    "protocols",
    "services",
    "sgml",
    "shells",
    "skel",
    "ssl/certs/ca-certificates.crt",
    "ssl/certs/java",
    "ssl/openssl.cnf",
    "terminfo",
    "texmf",
    "timezone",
    "vim",
    "vulkan",
    "xml",
];

/// Prefixes of copied entries that have a version in their name.
const HOST_CONFIG_PREFIXES: &[&str] = &["java-", "python2", "python3"];

/// Maximum number of entries to copy. `FILE_BYTES_MAX` limits the size of each file.
const ENTRIES_MAX: usize = 8_000;
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Modification times of the files that locate programs and libraries, and a digest of the mounts
/// under `/usr`. It changes when software is installed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct HostFingerprint([(i64, i64); 4], u64);

impl HostFingerprint {
    /// Returns the host's current fingerprint.
    pub fn now() -> Self {
        let all = ["alternatives", "ld.so.cache", "localtime", "ssl/certs"];
        let changed = all.map(|name| {
            let meta = fs::symlink_metadata(Path::new("/etc").join(name));
            meta.map_or((0, 0), |m| (m.mtime(), m.mtime_nsec()))
        });
        Self(changed, crate::host_mounts::digest())
    }
}

/// Populates `etc` with generated files and copies from the host's `/etc`.
pub fn populate(etc: &Path) -> io::Result<()> {
    for dir in ["security", "nginx", "profile.d", "sudoers.d"] {
        fs::create_dir(etc.join(dir))?;
        fs::set_permissions(etc.join(dir), fs::Permissions::from_mode(0o755))?;
    }
    for (name, text) in GENERATED_FILES {
        fs::write(etc.join(name), text)?;
        // `passwd` preserves this mode when it writes password hashes.
        let mode = if *name == "shadow" { 0o640 } else { 0o644 };
        fs::set_permissions(etc.join(name), fs::Permissions::from_mode(mode))?;
    }
    symlink("/proc/self/mounts", etc.join("mtab"))?;
    let host = Path::new("/etc");
    let mut entries_left = ENTRIES_MAX;
    for name in HOST_CONFIGS {
        copy(&host.join(name), &etc.join(name), &mut entries_left);
    }
    let all = fs::read_dir(host).into_iter().flatten().flatten();
    for name in all.filter_map(|entry| entry.file_name().into_string().ok()) {
        if HOST_CONFIG_PREFIXES
            .iter()
            .any(|prefix| name.starts_with(prefix))
        {
            copy(&host.join(&name), &etc.join(&name), &mut entries_left);
        }
    }
    php_extensions(host, etc)
}

/// Copies only the lines of PHP's configuration that load extensions. Other lines may hold passwords and licence keys.
fn php_extensions(host: &Path, etc: &Path) -> io::Result<()> {
    let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
    for version in entries(&host.join("php")) {
        let conf_dir = Path::new("php")
            .join(version.file_name())
            .join("cli/conf.d");
        fs::create_dir_all(etc.join(&conf_dir))?;
        for dir in conf_dir.ancestors().take(4) {
            fs::set_permissions(etc.join(dir), fs::Permissions::from_mode(0o755))?;
        }
        for file in entries(&host.join(&conf_dir)) {
            let text = fs::read_to_string(file.path()).unwrap_or_default();
            let loads = |line: &&str| {
                let key = line.split('=').next().unwrap_or_default();
                ["extension", "zend_extension"].contains(&key.trim())
            };
            let target = etc.join(&conf_dir).join(file.file_name());
            fs::write(
                &target,
                text.split_inclusive('\n').filter(loads).collect::<String>(),
            )?;
            fs::set_permissions(target, fs::Permissions::from_mode(0o644))?;
        }
    }
    Ok(())
}

/// Copies world-readable files. Anything that the host lacks is skipped.
fn copy(from: &Path, to: &Path, entries_left: &mut usize) {
    let in_usr = fs::canonicalize(from).is_ok_and(|resolved| resolved.starts_with("/usr"));
    match fs::read_link(from) {
        Ok(target) if in_usr => drop(symlink(target, to)),
        _ => copy_content(from, to, entries_left),
    }
}

fn copy_content(from: &Path, to: &Path, entries_left: &mut usize) {
    let Ok(meta) = fs::metadata(from) else { return };
    let mode = meta.permissions().mode();
    if meta.is_file() && mode & 0o4 != 0 && meta.len() <= FILE_BYTES_MAX {
        let written = fs::read(from)
            .and_then(|content| fs::write(to, content))
            // Preserve the modification time, or Python recompiles `sitecustomize.py` on every start.
            .and_then(|()| fs::File::open(to)?.set_modified(meta.modified()?))
            .and_then(|()| fs::set_permissions(to, fs::Permissions::from_mode(mode & 0o755)));
        if written.is_err() {
            let _ = fs::remove_file(to);
        }
    } else if meta.is_dir() && mode & 0o5 == 0o5 && fs::create_dir(to).is_ok() {
        let _ = fs::set_permissions(to, fs::Permissions::from_mode(0o755));
        for entry in fs::read_dir(from).into_iter().flatten().flatten() {
            if *entries_left == 0 {
                return;
            }
            *entries_left -= 1;
            let (from, to) = (entry.path(), to.join(entry.file_name()));
            // Copy symlinks unchanged. Most point into `/usr`.
            match fs::read_link(&from) {
                Ok(target) => drop(symlink(target, to)),
                Err(_) => copy_content(&from, &to, entries_left),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_preserves_the_modification_time() {
        let dir = tempfile::tempdir().unwrap();
        let (from, to) = (dir.path().join("a.py"), dir.path().join("b.py"));
        let mtime = std::time::UNIX_EPOCH + std::time::Duration::from_secs(1_700_000_000);
        fs::File::create(&from)
            .unwrap()
            .set_modified(mtime)
            .unwrap();
        fs::set_permissions(&from, fs::Permissions::from_mode(0o644)).unwrap();
        copy(&from, &to, &mut 1);
        assert_eq!(fs::metadata(to).unwrap().modified().unwrap(), mtime);
    }

    #[test]
    fn php_loads_its_extensions_without_their_keys() {
        let (host, etc) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (name, real) = ("php/8.2/cli/conf.d/20-a.ini", host.path().join("a.ini"));
        fs::create_dir_all(host.path().join("php/8.2/cli/conf.d")).unwrap();
        fs::write(&real, "; a\nextension = a.so\na.license=secret\n").unwrap();
        symlink(real, host.path().join(name)).unwrap();
        php_extensions(host.path(), etc.path()).unwrap();
        let copied = fs::read_to_string(etc.path().join(name)).unwrap();
        assert_eq!(copied, "extension = a.so\n");
    }
}
