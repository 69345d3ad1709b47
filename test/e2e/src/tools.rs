//! Installs the programs of `test/e2e/tools`, which let scripts do without curl, jq, procps, sqlite3 and iproute2.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Each program's name and source. They are embedded because a test's account may be unable to read the checkout.
const TOOLS: [(&str, &str); 5] = [
    ("field", include_str!("../tools/field.py")),
    ("find-pids", include_str!("../tools/find_pids.py")),
    ("http-request", include_str!("../tools/http_request.py")),
    ("loopback-up", include_str!("../tools/loopback_up.py")),
    ("sqlite-query", include_str!("../tools/sqlite_query.py")),
];

/// Creates `directory` and writes the programs into it.
pub fn install(directory: &Path) -> io::Result<()> {
    fs::create_dir(directory)?;
    for (name, source) in TOOLS {
        let path = directory.join(name);
        fs::write(&path, source)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
    }
    Ok(())
}
