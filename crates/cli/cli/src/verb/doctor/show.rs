//! Formats the results of `prismctl doctor` as tables or as a JSON document.

use prism_runtime::Capability;
use serde_json::{Value, json};

use super::clusters::ClusterCheck;
use super::findings;
use crate::output::{Column, Table, human, text};

fn status(c: &Capability) -> &'static str {
    match (c.works, c.required) {
        (true, _) => "ok",
        (false, true) => "missing",
        (false, false) => "degraded",
    }
}

pub fn host_table(host: &[(&str, String)]) -> Table {
    let mut t = Table::fields();
    for (name, value) in host {
        // Only the table says "CPUs"; the JSON field is still `processors`.
        let label = if *name == "processors" { "CPUs" } else { *name };
        t.row([label, value]);
    }
    t
}

pub fn capability_table(all: &[Capability]) -> Table {
    let mut t = Table::new([
        ("check", Column::Whole),
        ("status", Column::Whole),
        ("found", Column::Cut),
    ]);
    let findings = findings::group(all);
    for c in all
        .iter()
        .filter(|c| !findings.iter().any(|it| it.covers(c)))
    {
        t.row([c.name.as_str(), status(c), &c.found]);
    }
    t
}

/// Merges the entries that have the same key, and joins their names.
fn merge<'a, K: PartialEq>(entries: impl Iterator<Item = (K, &'a str)>) -> Vec<(K, String)> {
    let mut merged: Vec<(K, String)> = Vec::new();
    for (key, name) in entries {
        match merged.iter_mut().find(|(other, _)| *other == key) {
            Some((_, names)) => *names += &format!(", {name}"),
            None => merged.push((key, name.to_owned())),
        }
    }
    merged
}

/// Has one row for all contexts that get the same answer from one address.
pub fn context_table(all: &[ClusterCheck], checks: &[Capability]) -> Table {
    let mut t = Table::new([
        ("context", Column::Cut),
        ("status", Column::Whole),
        ("api", Column::Cut),
        ("found", Column::Cut),
    ]);
    for ((status, api, found), names) in
        merge(all.iter().map(|r| (context_row(r, checks), &*r.name)))
    {
        t.row([names.as_str(), status, api, &found]);
    }
    t
}

fn context_row<'a>(r: &'a ClusterCheck, checks: &[Capability]) -> (&'a str, &'a str, String) {
    let found = match failed_service(r, checks) {
        Some(check) => format!("see the check `{check}` above"),
        None => r.detail.clone(),
    };
    let status = if r.is_healthy { "ok" } else { "unreachable" };
    (status, &r.api, found)
}

/// The failed check that explains why a context is unreachable.
fn failed_service(context: &ClusterCheck, checks: &[Capability]) -> Option<&'static str> {
    let has_failed = |name: &&str| checks.iter().any(|c| c.name == *name && !c.works);
    context.service_check.filter(has_failed)
}

/// Formats one paragraph per configuration warning, with the contexts that report it.
pub fn format_warnings(all: &[ClusterCheck], columns: Option<usize>) -> String {
    let warnings = all
        .iter()
        .flat_map(|r| r.warnings.iter().map(|warning| (warning, r.name.as_str())));
    merge(warnings)
        .into_iter()
        .map(|(warning, names)| paragraph(&format!("caution, {names}: {warning}"), columns))
        .collect()
}

/// The label is part of the paragraph, so there is no hanging indent.
pub fn paragraph(line: &str, columns: Option<usize>) -> String {
    format!("\n{}\n", text::fill(&text::escape(line), "", columns))
}

/// Formats the impact and the fix for each finding, without truncation.
pub fn failure_details(all: &[Capability], columns: Option<usize>) -> String {
    let describe = |finding: &findings::Finding<'_>| {
        let (name, status) = (&finding.lead.name, status(finding.lead));
        let others = match finding.other_names().as_slice() {
            [] => String::new(),
            names => format!(" (also {})", names.join(", ")),
        };
        let line = format!("{name} {status}{others}: {}", finding.explanation());
        paragraph(&line, columns)
    };
    findings::group(all).iter().map(describe).collect()
}

pub fn summary_line(all: &[Capability]) -> String {
    let findings = findings::group(all);
    let required = findings.iter().filter(|it| it.lead.required).count();
    let other = findings.len() - required;
    match (required, other) {
        (0, 0) => "sandboxes run here with full isolation".to_owned(),
        (0, n) => format!(
            "sandboxes run here, without {}",
            human::plural(n as u64, "optional feature")
        ),
        (n, _) => format!(
            "sandboxes cannot run here: {} missing",
            human::plural(n as u64, "required feature")
        ),
    }
}

pub fn document(host: &[(&str, String)], all: &[Capability], contexts: &[ClusterCheck]) -> Value {
    let host: serde_json::Map<String, Value> = host
        .iter()
        .map(|(n, v)| ((*n).to_owned(), json!(v)))
        .collect();
    let contexts: Vec<Value> = contexts
        .iter()
        .map(|r| json!({"name": r.name, "api": r.api, "works": r.is_healthy, "found": r.detail, "cautions": r.warnings}))
        .collect();
    let findings = findings::group(all);
    let checks = Vec::from_iter(all.iter().map(|check| {
        let mut entry = json!(check);
        if let Some(finding) = findings.iter().find(|it| it.covers(check)) {
            entry["same_cause_as"] = json!(finding.lead.name);
        }
        entry
    }));
    json!({
        "host": host,
        "checks": checks,
        "contexts": contexts,
        "sandboxes": all.iter().all(|c| c.works || !c.required),
    })
}

#[cfg(test)]
mod tests {
    use super::super::host;
    use super::*;

    fn check(name: &str, works: bool, required: bool) -> Capability {
        Capability {
            name: name.into(),
            works,
            found: "found".into(),
            lost: if works {
                String::new()
            } else {
                format!("no {name}; install it")
            },
            required,
        }
    }

    #[test]
    fn failed_checks_are_reported_with_their_impact() {
        let all = [
            check("a", true, true),
            check("b", false, true),
            check("c", false, false),
        ];
        assert_eq!(all.each_ref().map(status), ["ok", "missing", "degraded"]);
        assert_eq!(
            failure_details(&all, None),
            "\nb missing: no b; install it\n\nc degraded: no c; install it\n"
        );
        assert!(summary_line(&all).contains("cannot run here: 1 required feature missing"));
        assert!(summary_line(&all[..1]).contains("full isolation"));
        assert_eq!(document(&host(None), &all, &[])["sandboxes"], false);
    }

    #[test]
    fn one_cause_has_one_paragraph_and_keeps_its_checks_in_json() {
        let all = ["sandbox", "user-namespaces"].map(|name| check(name, false, true));
        assert_eq!(
            failure_details(&all, None),
            "\nsandbox missing (also user-namespaces): no sandbox; install it\n"
        );
        assert!(summary_line(&all).contains("1 required feature"));
        let checks = &document(&[], &all, &[])["checks"];
        assert_eq!(checks[1]["works"], false);
        assert_eq!(checks[1]["same_cause_as"], "sandbox");
    }

    fn context(name: &str) -> ClusterCheck {
        ClusterCheck {
            name: name.to_owned(),
            api: "http://127.0.0.1:1".to_owned(),
            is_healthy: false,
            detail: "connection refused".to_owned(),
            service_check: Some("service"),
            warnings: vec!["no quota".to_owned()],
            failed_checks: Vec::new(),
        }
    }

    #[test]
    fn a_warning_from_two_contexts_is_shown_once() {
        let shown = format_warnings(&["a", "b"].map(context), None);
        assert_eq!(shown, "\ncaution, a, b: no quota\n");
    }

    #[test]
    fn the_context_of_a_failed_service_refers_to_that_check() {
        let found = |checks: &[Capability]| context_row(&context("a"), checks).2;
        assert_eq!(found(&[]), "connection refused");
        assert!(found(&[check("service", false, false)]).contains("`service`"));
    }

    #[test]
    fn host_facts_are_populated() {
        let facts = host(Some(2 << 30));
        let get = |name| {
            facts
                .iter()
                .find(|(n, _)| *n == name)
                .map(|(_, v)| v.clone())
                .unwrap()
        };
        assert!(!get("kernel").is_empty() && get("processors") != "0");
        assert_eq!(get("memory"), "2.0 GiB");
    }
}
