//! Formats the findings of `doctor` as tables or as a document.

use prism_runtime::Capability;
use serde_json::{Value, json};

use super::clusters::ClusterCheck;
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
        // The JSON field keeps its name.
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
    for c in all {
        t.row([c.name.as_str(), status(c), &c.found]);
    }
    t
}

pub fn context_table(all: &[ClusterCheck]) -> Table {
    let mut t = Table::new([
        ("context", Column::Cut),
        ("status", Column::Whole),
        ("api", Column::Cut),
        ("found", Column::Cut),
    ]);
    for r in all {
        t.row([
            r.name.as_str(),
            if r.works { "ok" } else { "unreachable" },
            &r.api,
            &r.found,
        ]);
    }
    t
}

/// A paragraph for each thing that a careful administrator would change.
pub fn cautions(all: &[ClusterCheck], columns: Option<usize>) -> String {
    let each = all.iter().flat_map(|r| {
        r.cautions
            .iter()
            .map(|c| format!("caution, {}: {c}", r.name))
    });
    each.map(|c| format!("\n{}\n", text::fill(&text::escape(&c), "", columns)))
        .collect()
}

/// For each thing that is missing, what is lost without it and what to do: whole, never cut.
pub fn losses(all: &[Capability], columns: Option<usize>) -> String {
    let mut shown = String::new();
    for c in all.iter().filter(|c| !c.works) {
        let label = format!("{} {}: ", text::escape(&c.name), status(c));
        // Beneath each other as an own paragraph: the label is a word of it.
        let told = text::fill(&format!("{label}{}", text::escape(&c.lost)), "", columns);
        shown.push_str(&format!("\n{told}\n"));
    }
    shown
}

pub fn verdict(all: &[Capability]) -> String {
    let required = all.iter().filter(|c| !c.works && c.required).count();
    let other = all.iter().filter(|c| !c.works && !c.required).count();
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
        .map(|r| json!({"name": r.name, "api": r.api, "works": r.works, "found": r.found, "cautions": r.cautions}))
        .collect();
    json!({
        "host": host,
        "checks": all,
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
    fn what_is_missing_is_told_with_what_is_lost() {
        let all = [
            check("a", true, true),
            check("b", false, true),
            check("c", false, false),
        ];
        assert_eq!(all.each_ref().map(status), ["ok", "missing", "degraded"]);
        assert_eq!(
            losses(&all, None),
            "\nb missing: no b; install it\n\nc degraded: no c; install it\n"
        );
        assert!(verdict(&all).contains("cannot run here: 1 required feature missing"));
        assert!(verdict(&all[..1]).contains("full isolation"));
        assert_eq!(document(&host(), &all, &[])["sandboxes"], false);
    }

    #[test]
    fn the_facts_of_this_machine_are_real() {
        let facts = host();
        let get = |name| {
            facts
                .iter()
                .find(|(n, _)| *n == name)
                .map(|(_, v)| v.clone())
                .unwrap()
        };
        assert!(!get("kernel").is_empty() && get("processors") != "0");
        assert!(get("memory").ends_with("iB"), "{}", get("memory"));
    }
}
