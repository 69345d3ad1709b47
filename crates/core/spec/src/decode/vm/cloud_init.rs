//! Decodes and checks cloud-init user data, because a guest skips malformed data and boots anyway.
//! Errors quote no values, which can be passwords.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

use crate::cursor::Cursor;
use crate::document::with_file;
use crate::error::SpecError;
use crate::limits::{BUFFERED_LIST_MAX, CLOUD_INIT_MAX};

const CLOUD_CONFIG: &str = "#cloud-config";
/// The starts of the other formats, in lower case. Only the guest can check their content.
const OTHER_HEADERS: &[&str] = &[
    "#!",
    "## template: jinja",
    "#cloud-boothook",
    "#cloud-config-archive",
    "#cloud-config-jsonp",
    "#include",
    "#part-handler",
    "content-type:",
    "mime-version:",
];
const LIST_KEYS: &[&str] = &["bootcmd", "mounts", "runcmd", "write_files"];
const UNKNOWN_FORMAT: &str = "expected a table, or user data whose first line is #cloud-config, #! or a MIME header, as text or base64";

pub(super) fn user_data(c: &Cursor<'_>) -> Result<String, SpecError> {
    let text = match c.long_text() {
        Some(text) => decode(&text).map_err(|why| c.error(why))?,
        None if c.is_table() => format!("{CLOUD_CONFIG}\n{}\n", flow_yaml(c)?),
        None => return Err(c.error(UNKNOWN_FORMAT)),
    };
    check(&text).map_err(|why| c.error(why))?;
    Ok(text)
}

/// No header is valid base64, so the two forms cannot be confused.
fn decode(text: &str) -> Result<String, &'static str> {
    let compact: String = text.split_ascii_whitespace().collect();
    let bytes = STANDARD
        .decode(compact)
        .unwrap_or_else(|_| text.as_bytes().to_vec());
    match (bytes.as_slice(), std::str::from_utf8(&bytes)) {
        ([0x1f, 0x8b, ..], _) => Err("the user data is compressed; encode it without gzip"),
        ([0xff, 0xfe, ..] | [0xfe, 0xff, ..], _) => {
            Err("the user data is UTF-16; save it as UTF-8")
        }
        (_, Ok(text)) if !text.contains('\0') => Ok(text
            .trim_start_matches('\u{feff}')
            .trim_start()
            .replace("\r\n", "\n")),
        _ => Err("expected UTF-8 text that starts with a header such as #cloud-config"),
    }
}

/// Numbers keep their spelling, because cloud-init reads `0644` as octal.
fn flow_yaml(c: &Cursor<'_>) -> Result<String, SpecError> {
    let mut parts = Vec::new();
    if c.is_table() {
        for entry in c.entries("a table")? {
            parts.push(format!(
                "{}: {}",
                json!(entry.key),
                flow_yaml(&c.enter(entry))?
            ));
        }
        return Ok(format!("{{{}}}", parts.join(", ")));
    }
    if c.is_list() {
        for item in c.items("a list", BUFFERED_LIST_MAX)? {
            parts.push(flow_yaml(&item)?);
        }
        return Ok(format!("[{}]", parts.join(", ")));
    }
    Ok(match c.long_text() {
        Some(text) => json!(text).to_string(),
        None if c.is_null() => "null".to_owned(),
        None => c.scalar("a value", CLOUD_INIT_MAX)?.to_owned(),
    })
}

fn check(text: &str) -> Result<(), String> {
    if text.len() > CLOUD_INIT_MAX {
        return Err(format!(
            "{} bytes long; the limit is {CLOUD_INIT_MAX}",
            text.len()
        ));
    }
    let header = text.lines().next().unwrap_or_default().to_ascii_lowercase();
    if header.trim_end() == CLOUD_CONFIG {
        return check_cloud_config(text).map_err(|error| {
            format!(
                "line {} of the user data: {}",
                error.position.line, error.message
            )
        });
    }
    match OTHER_HEADERS.iter().any(|start| header.starts_with(start)) {
        true => Ok(()),
        false => Err(UNKNOWN_FORMAT.to_owned()),
    }
}

fn check_cloud_config(text: &str) -> Result<(), SpecError> {
    if text
        .lines()
        .map(str::trim)
        .all(|line| line.is_empty() || line.starts_with('#'))
    {
        return Ok(());
    }
    // `write_files` allows this YAML 1.1 tag, which spec files do not have.
    let text = text.replace("!!binary", "!!str");
    with_file("user-data.yaml", text.as_bytes(), |top| {
        if !top.is_table() && !top.is_null() {
            return Err(top.error("expected a table of cloud-config keys"));
        }
        for key in LIST_KEYS {
            if let Some(value) = top.get(key).filter(|value| !value.is_list()) {
                return Err(value.error(format!("`{key}` must be a list")));
            }
        }
        Ok(())
    })
}
