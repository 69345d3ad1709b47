//! Advice for when no server is reachable, based on this machine's node and how Prism is installed.

/// How to use the node that this container or account has already, if its context is elsewhere, or it is a worker or another account's server.
pub fn node_of_machine() -> Option<String> {
    use std::os::unix::fs::MetadataExt;
    if let Some(usual) =
        crate::dirs::default_config().filter(|dir| dir.join("contexts.toml").exists())
    {
        return Some(format!(
            "the service writes its contexts to {} because it lacks this shell's XDG_CONFIG_HOME: systemctl --user import-environment XDG_CONFIG_HOME; systemctl --user restart prismd",
            usual.display()
        ));
    }
    let data = crate::dirs::server_base(false).ok()?;
    let own = server_data()?;
    if data.join("worker/node.json").exists() || is_worker(&own) {
        return Some("this machine is a worker: run the command on its server".to_owned());
    }
    if let Some(running) = unknown_server() {
        return Some(running);
    }
    if std::fs::File::open(own.join("token")).is_ok() && !prism_daemon::is_running(&own) {
        let start = how_to_start("prismd --bootstrap", true);
        return Some(format!(
            "the server with data in {} is stopped: start it, for example with `{start}`",
            own.display()
        ));
    }
    let owner = std::fs::metadata(own).ok()?.uid();
    (owner != rustix::process::geteuid().as_raw())
        .then(|| format!("the local server belongs to uid {owner}: run the command as that user"))
}

/// Where this account's server has its data.
fn server_data() -> Option<std::path::PathBuf> {
    crate::dirs::custom_data_dir()
        .or_else(|| Some(crate::dirs::server_base(false).ok()?.join("server")))
}

/// Whether this account's server runs.
pub fn server_runs() -> bool {
    server_data().is_some_and(|own| prism_daemon::is_running(&own) && !is_worker(&own))
}

/// How to make this account's server known, if one runs.
pub fn unknown_server() -> Option<String> {
    let own = server_data()?;
    if prism_daemon::is_running(&own)
        && std::fs::File::open(own.join("token")).is_ok()
        && let Ok(command) = std::fs::read_to_string(own.join(crate::context::ADD_CONTEXT))
    {
        let other = match prism_sandbox::in_container() {
            true => " (if it is in another container: docker exec NAME prismctl …)",
            false => "",
        };
        return Some(format!(
            "a server is running from {}{other}; add a context for it with `{}`",
            own.display(),
            command.trim_end()
        ));
    }
    let is_starting = prism_daemon::is_running(&own)
        && !is_worker(&own)
        && !own.join(crate::context::ADD_CONTEXT).exists();
    is_starting.then(|| {
        format!(
            "a node is running from {} but its API is not ready: check its log to see what it is waiting for",
            own.display()
        )
    })
}

/// Whether Prism was installed with a service, and systemd runs.
fn has_service() -> bool {
    let there = |path: &str| std::path::Path::new(path).exists();
    there("/usr/lib/systemd/system/prismd.service") && there("/run/systemd/system")
}

/// The command that starts a server here: that of the service, where Prism was installed with one, or another. An account's own service,
/// or the machine's.
pub fn how_to_start(otherwise: &'static str, is_own: bool) -> &'static str {
    match (has_service(), rustix::process::geteuid().is_root(), is_own) {
        (false, true, _) if crate::dirs::has_system_config() => {
            "prismd --config /etc/prism/prism.toml"
        }
        (false, ..) => otherwise,
        (true, true, _) => "systemctl start prismd",
        (true, false, true) => "systemctl --user start prismd",
        (true, false, false) => "sudo systemctl start prismd",
    }
}

/// Whose service it is that listens at an address when it runs: the flag by which `systemctl` means it.
pub fn service_at(address: &str) -> Option<&'static str> {
    let is_root = rustix::process::geteuid().is_root();
    let noted = std::fs::read_to_string(server_data()?.join(crate::context::ADD_CONTEXT));
    let is_own = noted.is_ok_and(|command| command.split_whitespace().any(|word| word == address));
    let is_usual = crate::context::loopback_address(address).is_some_and(|at| at.port() == 8008);
    match (has_service(), is_own && !is_root, is_own || is_usual) {
        (true, true, _) if !is_usual => Some(" --user"),
        (true, false, true) => Some(""),
        _ => None,
    }
}

/// How an ordinary account gets to use the machine's server, if that runs.
pub fn how_to_share_machine() -> Option<&'static str> {
    let is_account = has_service() && !rustix::process::geteuid().is_root();
    (is_account && crate::context::is_listening_locally("127.0.0.1:8008")).then_some(
        "connect to this machine's server with a token: `sudo prismctl token create NAME`, then `prismctl context add machine --api http://127.0.0.1:8008 --token-file FILE`",
    )
}

/// What to do about the server that was at an address. To an account that is the machine's, unless it has one of its own,
/// whose service takes any port.
pub fn how_to_start_again(address: &str) -> String {
    let is_worker_now = |own: std::path::PathBuf| is_worker(&own) && prism_daemon::is_running(&own);
    if crate::context::loopback_address(address).is_some()
        && server_data().is_some_and(is_worker_now)
    {
        return "this machine is a worker: run the command on its server, or select a server with --api or --context".to_owned();
    }
    let has_own = server_data().is_some_and(|data| data.exists());
    let start = how_to_start("prismd --bootstrap", has_own && !address.ends_with(":8008"));
    let why = match has_service() {
        true => "; if it does not start, run `prismctl doctor`",
        false => "",
    };
    format!(
        "restart the server, for example with `{start}`, or select another with --api or --context{why}"
    )
}

fn is_worker(data: &std::path::Path) -> bool {
    prism_daemon::started_as(data) == Some(prism_daemon::StartedAs::Worker)
}
