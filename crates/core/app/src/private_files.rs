//! Recognises the files of a source that must not reach its image.

const EXAMPLE_LABELS: [&str; 3] = ["example", "sample", "template"];
const CREDENTIAL_NAMES: &[&str] = &[
    ".aws",
    ".envrc",
    ".git-credentials",
    ".gnupg",
    ".kube",
    ".netrc",
    ".pgpass",
    ".pypirc",
    ".ssh",
    "id_ecdsa",
    "id_ed25519",
    "id_rsa",
];

/// Whether a file or directory with this name holds credentials. `read` returns its text, if it has any.
pub fn holds_credentials(name: &str, read: impl FnOnce() -> Option<String>) -> bool {
    let has_token = |line: &str| {
        let keys = ["_auth", "_password", "npmAuth"];
        keys.iter().any(|key| line.contains(*key)) && !line.contains("${")
    };
    if matches!(name, ".npmrc" | ".yarnrc.yml") {
        return read().is_none_or(|text| text.lines().any(has_token));
    }
    CREDENTIAL_NAMES.contains(&name) || is_env_file(name)
}

/// Matches `.env`, `.env.local`, `.env-prod` and `prod.env`, but not their examples.
fn is_env_file(name: &str) -> bool {
    let label = name
        .strip_suffix(".env")
        .or_else(|| name.strip_prefix(".env")?.strip_prefix(['.', '-', '_']));
    label.is_some_and(|label| !EXAMPLE_LABELS.contains(&label))
}

/// Whether a path names an example of a file, such as `.env.example`.
pub fn is_example(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    name.split(['.', '-', '_'])
        .any(|word| EXAMPLE_LABELS.contains(&word))
}
