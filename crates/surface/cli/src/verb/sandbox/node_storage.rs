//! Warnings about snapshots, volumes and files that are stored on a single node. Skipped if the server does
//! not report them.

use prism_api::Op;
use prism_client::RawRequest;
use prism_types::offer::legacy::{ALL_SENT, BUCKET};
use serde_json::Value;

use crate::listing::fetch_all;
use crate::output::CliOutput;
use crate::server::Server;

/// So many are named in a note.
const NAMED: usize = 8;

async fn names(
    server: &Server,
    ask: RawRequest,
    is_meant: impl Fn(&Value) -> bool,
) -> Option<String> {
    let list = fetch_all(server, &ask, 100_000).await.ok()?;
    let meant = list["items"]
        .as_array()?
        .iter()
        .filter(|item| is_meant(item));
    let names: Vec<&str> = meant
        .filter_map(|item| item["name"].as_str().or(item["id"].as_str()))
        .collect();
    match names.len() {
        0 => None,
        1..=NAMED => Some(names.join(", ")),
        all => Some(format!(
            "{} and {} more",
            names[..NAMED].join(", "),
            all - NAMED
        )),
    }
}

/// Lists what would go with a node, for servers that have no preview.
pub async fn note_kept_on(node: &str, server: &Server, out: &CliOutput) {
    let known = server.request(RawRequest::new(Op::NodeGet).at(node)).await;
    let snapshots = match &known {
        Ok(view) if !view["labels"][BUCKET].is_null() => {
            "these snapshots, apart from any copies in the bucket"
        }
        _ => "these snapshots",
    };
    let kept = RawRequest::new(Op::SandboxList).query("kept", true);
    for (what, ask) in [
        ("the files of these sandboxes", kept),
        (snapshots, RawRequest::new(Op::SnapshotListAll)),
    ] {
        if let Some(names) = names(server, ask, |item| item["node"] == node).await {
            out.note(&format!("only node {node} has {what}: {names}"));
        }
    }
    let is_managed = |item: &Value| item["node"] == node && !item["size"].is_null();
    if let Some(names) = names(server, RawRequest::new(Op::VolumeList), is_managed).await {
        out.note(&format!("only node {node} has these volumes: {names}"));
    }
    if known.as_ref().is_ok_and(|it| it["pool"].is_null()) {
        out.note("task logs on this node are lost if it is removed; save them with: prismctl job logs JOB --out DIR");
    }
    if known.is_ok_and(|it| it["labels"][BUCKET] != ALL_SENT && it["pool"].is_null()) {
        out.note("task `outputs` not yet uploaded to a bucket are lost with the node; save them with: prismctl job files JOB -d DIR");
    }
}

/// Says what follows from it if some nodes do not answer, and which.
pub(super) async fn note_absent(what: &str, server: &Server, out: &CliOutput) {
    let is_absent = |node: &Value| node["state"] != "HEALTHY";
    if let Some(names) = names(server, RawRequest::new(Op::NodeList), is_absent).await {
        out.note(&format!("snapshots on unreachable nodes {what}: {names}"));
    }
}
