//! Fills in pages that mix prose with values from the code.

use anyhow::{Context, Result};

/// Replaces each `{{placeholder}}` with the result of `expand`.
pub fn fill(template: &str, expand: impl Fn(&str) -> Result<String>) -> Result<String> {
    let mut parts = template.split("{{");
    let mut page = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (placeholder, rest) = part.split_once("}}").context("unclosed placeholder")?;
        let value = expand(placeholder).with_context(|| format!("expanding `{placeholder}`"))?;
        page += value.trim_end();
        page += rest;
    }
    Ok(page)
}
