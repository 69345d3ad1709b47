//! Builds the environment of an unsandboxed task. It inherits the program and library search paths
//! of the user who started the node, unless the job sets its own.

use std::path::Path;
use std::sync::LazyLock;

use prism_spec::{TASK_DIR, TASK_PATH};
use prism_types::Env;

use crate::version_files::resolve_mise_shims;

/// Variables that say who this is, where programs and libraries are, which GPUs are theirs, and how the network is reached.
const PASSED_ON: &[&str] = &[
    "ALL_PROXY",
    "BUNDLE_PATH",
    "CARGO_HOME",
    "CLASSPATH",
    "CMAKE_PREFIX_PATH",
    "CONDA_PREFIX",
    "CPATH",
    "CPLUS_INCLUDE_PATH",
    "CUDA_HOME",
    "CUDA_VISIBLE_DEVICES",
    "CURL_CA_BUNDLE",
    "C_INCLUDE_PATH",
    "DOTNET_ROOT",
    "GEM_HOME",
    "GEM_PATH",
    "GIT_SSL_CAINFO",
    "GOMODCACHE",
    "GOPATH",
    "GOPROXY",
    "GOROOT",
    "GOTOOLCHAIN",
    "HIP_VISIBLE_DEVICES",
    "HTTPS_PROXY",
    "HTTP_PROXY",
    "JAVA_HOME",
    "JULIA_DEPOT_PATH",
    "LD_LIBRARY_PATH",
    "LD_PRELOAD",
    "LIBRARY_PATH",
    "LOGNAME",
    "NODE_EXTRA_CA_CERTS",
    "NODE_PATH",
    "NO_PROXY",
    "NSS_WRAPPER_GROUP",
    "NSS_WRAPPER_PASSWD",
    "PERL5LIB",
    "PIP_CERT",
    "PIP_INDEX_URL",
    "PKG_CONFIG_PATH",
    "PYTHONHOME",
    "PYTHONPATH",
    "REQUESTS_CA_BUNDLE",
    "ROCR_VISIBLE_DEVICES",
    "RUSTUP_TOOLCHAIN",
    "R_HOME",
    "R_LIBS",
    "R_LIBS_SITE",
    "R_LIBS_USER",
    "SSL_CERT_DIR",
    "SSL_CERT_FILE",
    "TZ",
    "USER",
    "VIRTUAL_ENV",
    "all_proxy",
    "http_proxy",
    "https_proxy",
    "no_proxy",
];

/// The same for what is looked for beneath the home unless said: a task has a home of its own.
const IN_HOME: &[(&str, &str)] = &[
    ("ASDF_DATA_DIR", ".asdf"),
    ("PYENV_ROOT", ".pyenv"),
    ("PYTHONUSERBASE", ".local"),
    ("RUSTUP_HOME", ".rustup"),
    ("VOLTA_HOME", ".volta"),
];

/// Where Ruby, R and Julia look beneath a home for libraries, as their variables say it; an empty last part keeps their other places.
fn libraries_in(home: &Path) -> [(&'static str, Option<String>); 3] {
    let of_versions = |folder| std::fs::read_dir(home.join(folder)).into_iter().flatten();
    let gems = [".gem/ruby", ".local/share/gem/ruby"]
        .into_iter()
        .flat_map(of_versions);
    let gems: String = gems
        .flatten()
        .map(|gems| gems.path().display().to_string() + ":")
        .collect();
    let if_there = |folder: &str, rest: &str| {
        let path = home.join(folder);
        path.is_dir().then(|| format!("{}{rest}", path.display()))
    };
    [
        ("GEM_PATH", Some(gems).filter(|gems| !gems.is_empty())),
        ("JULIA_DEPOT_PATH", if_there(".julia", ":")),
        (
            "R_LIBS_USER",
            in_renviron(home).or_else(|| if_there("R", "/%p-library/%v")),
        ),
    ]
}

/// The libraries that `~/.Renviron` names; the last line counts, as for R.
fn in_renviron(home: &Path) -> Option<String> {
    let text = std::fs::read_to_string(home.join(".Renviron")).ok()?;
    let value = text.lines().rev().find_map(|line| {
        let (name, value) = line.split_once('=')?;
        matches!(name.trim(), "R_LIBS_USER" | "R_LIBS")
            .then(|| value.trim().trim_matches(['"', '\'']))
    })?;
    let home = home.to_str()?;
    Some(
        value
            .replace("${HOME}", home)
            .replace("~/", &format!("{home}/")),
    )
}

/// Whether a variable tells a version manager what to run: `PYENV_VERSION`, `RBENV_VERSION`, `ASDF_NODEJS_VERSION`.
fn chooses_version(name: &str) -> bool {
    name.strip_suffix("_VERSION")
        .is_some_and(|manager| manager.ends_with("ENV") || manager.starts_with("ASDF_"))
}

/// A list of folders as it is meant from this process's directory: a task has another. Any other value stays.
fn from_anywhere(name: &str, value: String) -> String {
    if value.is_empty() || !name.ends_with("PATH") && !name.contains("LIB") {
        return value;
    }
    let whole = value.split(':').map(|part| {
        // Bash reads it so in its PATH.
        if let Some((rest, home)) = part.strip_prefix("~/").zip(std::env::home_dir()) {
            return home.join(rest).display().to_string();
        }
        if part.is_empty() && ["GEM_PATH", "JULIA_DEPOT_PATH"].contains(&name) {
            return String::new();
        }
        let part = if part.is_empty() { "." } else { part };
        let is_relative = !part.starts_with(['/', '~']);
        let whole = std::path::absolute(part).ok().filter(|_| is_relative);
        whole.map_or(part.to_owned(), |path| path.display().to_string())
    });
    whole.map(of_machine).collect::<Vec<_>>().join(":")
}

/// A path in the machine's own `/work`, spelt so that it is not taken for one in the task's directory.
fn of_machine(path: String) -> String {
    match Path::new(&path).starts_with(TASK_DIR) {
        true => format!("/{path}"),
        false => path,
    }
}

/// This process's `PATH`, as tasks get it.
static PATH: LazyLock<Option<String>> = LazyLock::new(|| {
    let own = std::env::var("PATH").ok()?;
    Some(from_anywhere("PATH", resolve_mise_shims(&own)))
});

/// Its other variables that they get; of two with one name the first holds.
static OTHERS: LazyLock<Vec<(String, String)>> = LazyLock::new(|| {
    let own = |name: &str| std::env::var(name).ok();
    let in_home = |folder: &str| {
        let path = Path::new(&own("HOME")?).join(folder);
        path.is_dir().then(|| path.display().to_string())
    };
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let versions: Vec<String> = names.filter(|name| chooses_version(name)).collect();
    let said = PASSED_ON.iter().copied();
    let said = said.chain(versions.iter().map(String::as_str));
    let said = said.map(|name| (name, own(name)));
    let defaults = IN_HOME
        .iter()
        .map(|(name, folder)| (*name, own(name).or_else(|| in_home(folder))));
    let libraries = own("HOME").map(|home| libraries_in(Path::new(&home)));
    let all = said.chain(defaults).chain(libraries.into_iter().flatten());
    all.filter_map(|(name, value)| Some((name.to_owned(), from_anywhere(name, value?))))
        .collect()
});

/// Adds the variables of this process to a task's.
pub(crate) fn pass_on(env: &mut Env) {
    if let Some(own) = PATH.as_ref().filter(|_| env.get("PATH") == Some(TASK_PATH)) {
        env.set("PATH", own);
    }
    for (name, value) in OTHERS.iter() {
        env.set_default(name, value);
    }
}
