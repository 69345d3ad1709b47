//! Finds the warnings that a page's commands printed, or that its server logged.

use serde_json::Value;

/// The lines that ask the user to act. The commands that `bash -x` echoes are not output.
pub fn find(text: &str) -> Vec<&str> {
    let is_warning = |line: &&str| {
        let mut words = line.split_whitespace();
        let (first, second) = (words.next().unwrap_or_default(), words.next());
        let label = first.trim_end_matches([':', ',']).to_lowercase();
        ["warning", "warnings", "caution"].contains(&label.as_str())
            || matches!(second, Some("WARN" | "ERROR")) && !first.starts_with('+')
    };
    text.lines().filter(is_warning).collect()
}

/// Whether the warning is about a defect of this host: it names a check, and that check fails in
/// `report`, the output of `prismctl doctor -o json`. No page can avoid such a warning.
pub fn is_about_host(warning: &str, report: &Value) -> bool {
    let checks = report["checks"].as_array().into_iter().flatten();
    checks
        .filter(|check| check["works"] == false)
        .filter_map(|check| check["name"].as_str())
        .any(|name| warning.ends_with(&format!("prismctl doctor (check {name})")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn warnings_are_found_in_output_banners_and_logs() {
        let warnings = [
            "warning: This change discards files",
            "  warning: this node cannot create sandboxes",
            "09:41:07Z WARN a driver is unavailable",
            "09:41:07Z ERROR a command was rejected",
        ];
        let others = "+ echo warning: no\n09:41:07Z INFO stopping\nerror: revision 3 failed";
        assert_eq!(
            find(&format!("{others}\n{}", warnings.join("\n"))),
            warnings
        );
    }

    #[test]
    fn only_a_check_that_fails_on_this_host_explains_a_warning() {
        let report = json!({"checks": [
            {"name": "sandbox", "works": true},
            {"name": "sandbox-on-disk", "works": false},
        ]});
        let is_explained = |end| is_about_host(&format!("warning: see: {end}"), &report);
        assert!(is_explained("prismctl doctor (check sandbox-on-disk)"));
        assert!(!is_explained("prismctl doctor (check sandbox)"));
        assert!(!is_explained("prismctl doctor"));
    }
}
