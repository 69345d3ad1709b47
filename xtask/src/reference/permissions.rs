//! Generates the list of roles and rights.

use anyhow::{Context, Result};
use serde_json::Value;

use super::http_api::{entries, text};
use super::markdown::{code, escape, table};
use crate::repo::Repo;

const ROLES: &str = "crates/api/api/src/access.rs";
const RIGHTS: &str = "crates/core/types/src/rights.rs";
/// The gateway's tests compare this table with a server's responses.
const PERMISSIONS: &str = "crates/api/gateway/tests/matrix/permissions.txt";

/// Each section's title, and the word that selects its rows of [`PERMISSIONS`].
const SECTIONS: [(&str, &str); 6] = [
    ("Routes that need no token", "anyone"),
    ("Routes that need an operator", "operator"),
    ("Routes that need an administrator", "admin"),
    ("Routes for an agent's client token", "client"),
    ("Routes for an agent's program token", "program"),
    ("Routes for a type's caller token", "caller"),
];

/// Returns the page.
pub fn page(repo: &Repo, document: &Value) -> Result<String> {
    let roles = table(
        ["Role", "Allows"],
        variants(&repo.read(ROLES)?, "enum Role {")?,
    );
    let rights = table(
        ["Right", "Allows"],
        variants(&repo.read(RIGHTS)?, " Right {")?,
    );
    let mut page = format!(
        "# Roles and rights\n\n\
         A [token](../how-to/access.md) has one role and any number of rights. Its **role** decides which routes of the API it may use.\n\
         Its **rights** decide how far the work that it submits may reach outside a sandbox. For example, a `submitter` can run a job,\n\
         but needs the right `host-paths` to mount a node's directory in that job.\n\n\
         ## Roles\n\n\
         Each role includes those before it. The [API reference](http-api.md) gives every route's role.\n\n\
         {roles}## Rights\n\n\
         Grant rights with `prismctl token create --allow RIGHT,...`, or all of them with `--allow-plain`.\n\
         Some must also be [allowed on the node](../../SECURITY.md#sandboxes).\n\n{rights}"
    );
    let permissions = repo.read(PERMISSIONS)?;
    for (title, word) in SECTIONS {
        let selected = permissions
            .lines()
            .filter(|line| line.split(' ').any(|it| it == word));
        let names: Vec<&str> = selected.filter_map(|line| line.split(' ').next()).collect();
        let mut rows = Vec::new();
        for (path, methods) in entries(&document["paths"]) {
            for (method, details) in entries(methods) {
                if names.contains(&text(&details["operationId"])) {
                    let route = format!("{} {path}", method.to_uppercase());
                    rows.push([code(&route), escape(text(&details["summary"]))]);
                }
            }
        }
        page += &format!("## {title}\n\n{}", table(["Route", "Purpose"], rows));
    }
    Ok(page)
}

/// Returns the name and doc comment of each `Variant = "name"` in the enum that follows `start`.
fn variants(source: &str, start: &str) -> Result<Vec<[String; 2]>> {
    let (_, body) = source
        .split_once(start)
        .with_context(|| format!("cannot find `{start}`"))?;
    let (mut rows, mut comment) = (Vec::new(), String::new());
    for line in body.lines().map(str::trim).take_while(|line| *line != "}") {
        if let Some(words) = line.strip_prefix("///") {
            comment += words;
        } else if let Some(name) = line.split('"').nth(1) {
            rows.push([code(name), escape(&std::mem::take(&mut comment))]);
        }
    }
    Ok(rows)
}
