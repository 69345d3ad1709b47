//! Finds programs, libraries and packages installed outside `/usr`, and suggests volumes that mount them.

use std::io::Read;
use std::path::{Path, PathBuf};

use crate::missing_files::ends_path;
use crate::output::text::quoted;

/// Whether a sandbox has that path of the machine.
fn is_in_sandboxes(path: &Path) -> bool {
    let seen = ["/usr", "/bin", "/sbin", "/lib", "/lib64"];
    seen.iter().any(|top| path.starts_with(top))
}

/// Where `ldconfig` has found a library that a task did not.
pub fn library_folder(message: &str) -> Option<String> {
    let (before, _) = message.split_once(": cannot open shared object file")?;
    let name = before.rsplit(ends_path).next()?;
    let cache = std::fs::read("/etc/ld.so.cache").ok()?;
    let mut paths = cache
        .split(|byte| *byte == 0)
        .filter_map(|text| std::str::from_utf8(text).ok())
        .map(Path::new);
    let found =
        paths.find(|path| path.is_absolute() && path.ends_with(name) && !is_in_sandboxes(path))?;
    Some(found.parent()?.to_str()?.to_owned())
}

/// The program that a script's first line names.
fn interpreter(script: &Path) -> Option<PathBuf> {
    let mut first = Vec::new();
    let file = std::fs::File::open(script).ok()?;
    file.take(256).read_to_end(&mut first).ok()?;
    let line = String::from_utf8_lossy(first.strip_prefix(b"#!")?);
    line.split_whitespace().next().map(PathBuf::from)
}

/// How tasks come by a program of this machine.
pub fn shown_to_tasks(program: &Path) -> String {
    let shown = program.display();
    // Each may be a link: pipx makes them to its programs, and the Python of a virtual environment is one to that of uv, pyenv or conda.
    let needed = [Some(program.to_owned()), interpreter(program)];
    let needed = needed.into_iter().flatten();
    let needed = needed.flat_map(|path| [Some(path.clone()), path.canonicalize().ok()]);
    let mut volumes = Vec::new();
    for path in needed.flatten().filter(|path| !is_in_sandboxes(path)) {
        let volume = volume_with(&path);
        if !volumes.contains(&volume) {
            volumes.push(volume);
        }
    }
    if volumes.is_empty() {
        return format!("{shown} is not on the task's PATH: use its full path, or pass --env PATH");
    }
    let volumes = volumes.join(" ");
    let top = program.ancestors().nth(2).filter(|top| {
        program.starts_with(top.join("bin")) && volumes.contains(&format!("{}:ro", top.display()))
    });
    let top = top.filter(|top| !top.ends_with(".local")).or(program
        .parent()
        .filter(|bin| bin.ends_with("bin") && !program.is_symlink()));
    let field = top.map_or(String::new(), |top| {
        let name = if top.join("bin/python").exists() {
            "python"
        } else {
            "environments"
        };
        format!(
            "; `{name}: {}` in a job file makes it available on any node",
            top.display()
        )
    });
    format!(
        "to run {shown}, use its full path and mount it with {volumes} (`volumes` in a job file), or use `isolation: none`; on a server, both require --allow-plain{field}"
    )
}

/// The flag that shows a program to tasks.
fn volume_with(program: &Path) -> String {
    // What is in a `bin` needs what is beside that, unless it is a whole home.
    let beside = ["etc", "lib", "lib64", "libexec", "share"];
    let is_in_prefix = |bin: &&Path| {
        bin.ends_with("bin") && beside.iter().any(|name| bin.with_file_name(name).is_dir())
    };
    let prefix = program
        .parent()
        .filter(is_in_prefix)
        .and_then(Path::parent)
        .filter(|dir| dir.parent().is_some() && Some(*dir) != std::env::home_dir().as_deref());
    let folder = prefix.unwrap_or(program).display();
    format!("--volume {}", quoted(&format!("{folder}:{folder}:ro")))
}

/// The folders outside a virtual environment that it takes packages from: by path files, and as pip and uv note them (PEP 610).
pub fn editable_sources(environment: &Path) -> Vec<String> {
    let entries = |dir: PathBuf| std::fs::read_dir(dir).into_iter().flatten().flatten();
    let installed =
        entries(environment.join("lib")).flat_map(|of| entries(of.path().join("site-packages")));
    let mut found = Vec::new();
    for path in installed.map(|entry| entry.path()) {
        if path.extension().is_some_and(|ending| ending == "pth") {
            let text = std::fs::read_to_string(&path).unwrap_or_default();
            found.extend(
                text.lines()
                    .filter(|line| line.starts_with('/'))
                    .map(str::to_owned),
            );
        } else if let Ok(text) = std::fs::read(path.join("direct_url.json")) {
            let noted: serde_json::Value = serde_json::from_slice(&text).unwrap_or_default();
            let url = noted["url"]
                .as_str()
                .filter(|_| noted["dir_info"]["editable"] == true);
            found.extend(
                url.and_then(|url| url.strip_prefix("file://"))
                    .map(str::to_owned),
            );
        }
    }
    // A project that has the environment in it cannot be a volume beside that.
    found.sort_by_key(|source| environment.starts_with(source));
    found.retain(|source| Path::new(source).is_dir() && !is_in_sandboxes(Path::new(source)));
    found
}

#[cfg(test)]
mod tests {
    use super::super::error_patterns::not_found;
    use super::super::shell::of_shell;
    use super::*;

    #[test]
    fn a_program_of_the_shell_is_named_with_the_volume_that_brings_it() {
        let venv = tempfile::tempdir().unwrap();
        let bin = venv.path().join("bin");
        std::fs::create_dir(&bin).unwrap();
        std::fs::create_dir(venv.path().join("lib")).unwrap();
        std::fs::write(bin.join("tool"), "").unwrap();
        for said in [
            "program not found: tool; x",
            "sh: 1: tool: not found",
            "a.sh: line 2: tool: command not found",
        ] {
            let program = of_shell(not_found(said).unwrap(), bin.as_os_str()).unwrap();
            assert!(
                shown_to_tasks(&program)
                    .contains(&format!("--volume {0}:{0}:ro", venv.path().display()))
            );
        }
    }

    #[test]
    fn so_is_the_installation_that_an_environment_links_to() {
        let root = tempfile::tempdir().unwrap();
        let at = |path: &str| root.path().canonicalize().unwrap().join(path);
        for folder in ["venv/bin", "venv/lib", "base/bin", "base/lib"] {
            std::fs::create_dir_all(at(folder)).unwrap();
        }
        std::fs::write(at("base/bin/python"), "").unwrap();
        std::os::unix::fs::symlink(at("base/bin/python"), at("venv/bin/python")).unwrap();
        let told = shown_to_tasks(&at("venv/bin/python"));
        for needed in ["venv", "base"] {
            let volume = format!("--volume {0}:{0}:ro", at(needed).display());
            assert!(told.contains(&volume), "{told}");
        }
    }
}
