mod behaviour;

use std::collections::BTreeMap;

use crate::error::Result;
use crate::{ComposeProject, LoadOptions, load};

fn options() -> LoadOptions {
    LoadOptions {
        default_name: "Sample".into(),
        env: [("SET".into(), "value".into())].into(),
        ..LoadOptions::default()
    }
}

/// Splits text into files at lines of the form `#> PATH`. The first file is `compose.yaml`.
fn bundle(text: &str) -> BTreeMap<String, String> {
    format!("compose.yaml\n{text}")
        .split("\n#> ")
        .map(|part| part.split_once('\n').unwrap_or((part, "")))
        .map(|(path, content)| (path.to_owned(), format!("{content}\n")))
        .collect()
}

fn load_text(text: &str) -> Result<ComposeProject> {
    load(&options(), &mut bundle(text))
}
