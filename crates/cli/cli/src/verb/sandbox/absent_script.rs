//! Explains a failed command whose script is here, but was never copied into the sandbox.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use prism_api::ExecBody;
use prism_spec::TASK_DIR;
use prism_types::posix_files::FileRef;

use crate::missing_script::named_scripts;
use crate::output::CliOutput;
use crate::output::text::quoted;
use crate::server::Server;

/// The hint must not hold up the command's exit.
const WAIT: Duration = Duration::from_secs(2);

/// A sandbox gets its files at any time, so unlike other work it is checked only after a failure.
pub(super) async fn note(sandbox: &str, command: &ExecBody, server: &Server, out: &CliOutput) {
    let directory = Path::new(command.cwd.as_deref().unwrap_or(TASK_DIR));
    let scripts = named_scripts(&command.argv, Path::new("."));
    if scripts.is_empty() || directory.is_relative() {
        return;
    }
    let find = async {
        let mut files = server
            .client()
            .sandbox(sandbox)
            .file_system(None)
            .await
            .ok()?;
        for script in scripts {
            let inside = directory.join(&script).display().to_string();
            let found = files.stat(FileRef::Path(inside.clone())).await;
            if found.is_err_and(|e| e.kind() == ErrorKind::NotFound) {
                return Some((script, inside));
            }
        }
        None
    };
    if let Ok(Some((script, inside))) = tokio::time::timeout(WAIT, find).await {
        out.note(&format!(
            "{script} exists locally but was not uploaded; copy it with: prismctl sandbox cp {} {}",
            quoted(&format!("./{script}")),
            quoted(&format!("{sandbox}:{inside}"))
        ));
    }
}
