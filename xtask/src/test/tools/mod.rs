//! The tools that tests may declare: which of them this host has, and how the others are hidden from a test.

mod base;
mod paths;
mod table;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result};
use parking_lot::Mutex;

use table::{TOOLS, Tool};
pub use view::HostView;

/// A set of tools, with the tools that they include.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Needs(BTreeSet<&'static str>);

impl Needs {
    /// The tools with these names.
    pub fn of(names: &[&str]) -> Result<Self> {
        Self::default().and(names)
    }

    /// These tools and the named ones.
    pub fn and(&self, names: &[&str]) -> Result<Self> {
        names.iter().try_fold(self.clone(), |mut needs, name| {
            let tool = TOOLS.iter().find(|tool| tool.name == *name);
            let tool = tool.with_context(|| {
                format!("unknown tool {name}; add it to xtask/src/test/tools/table.rs")
            })?;
            needs.0.insert(tool.name);
            needs.and(tool.includes)
        })
    }

    /// The tools in a line such as `# needs: root, curl`, where `prefix` is `# needs:`.
    pub fn from_comment(text: &str, prefix: &str) -> Result<Self> {
        let lists = text.lines().filter_map(|line| line.strip_prefix(prefix));
        let words = lists.flat_map(|list| list.split(|c: char| c != '_' && !c.is_alphanumeric()));
        Self::of(&Vec::from_iter(words.filter(|word| !word.is_empty())))
    }

    /// Whether the tool is in the set.
    pub fn contains(&self, name: &str) -> bool {
        self.0.contains(name)
    }

    /// A tool of the set that only `scripts/setup-test-host --long` installs, if there is one.
    pub fn long_tier_tool(&self) -> Option<&'static str> {
        let tool = self.tools().find(|tool| tool.is_for_long_tier)?;
        Some(tool.name)
    }

    fn tools(&self) -> impl Iterator<Item = &'static Tool> {
        TOOLS.iter().filter(|tool| self.contains(tool.name))
    }
}

impl std::fmt::Display for Needs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match Vec::from_iter(self.0.iter().copied()).as_slice() {
            [] => f.write_str("no tools"),
            names => f.write_str(&names.join(", ")),
        }
    }
}

/// A tool that this host lacks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MissingTool {
    /// The name that tests declare.
    pub name: &'static str,
    /// How to get the tool.
    pub advice: String,
}

/// The tools of `needs` that this host lacks. Each tool is looked for once.
pub fn missing_tools(needs: &Needs) -> Vec<MissingTool> {
    static ADVICE: Mutex<BTreeMap<&str, Option<String>>> = Mutex::new(BTreeMap::new());
    let mut known = ADVICE.lock();
    let look_up = |tool: &'static Tool| {
        let advice = known.entry(tool.name).or_insert_with(|| advice(tool));
        let name = tool.name;
        advice.clone().map(|advice| MissingTool { name, advice })
    };
    needs.tools().filter_map(look_up).collect()
}

/// Whether this host has all these tools.
pub fn has_tools(names: &[&str]) -> Result<bool> {
    Ok(missing_tools(&Needs::of(names)?).is_empty())
}

/// The views of this host, one for each set of tools.
pub struct HostViews {
    scratch: PathBuf,
    views: Mutex<BTreeMap<Needs, Arc<HostView>>>,
    why_not_hidden: OnceLock<Option<String>>,
    kept: Vec<PathBuf>,
}

impl HostViews {
    /// Views are prepared in the existing directory `scratch`. They never hide it, the checkout or the built programs.
    pub fn new(scratch: PathBuf, checkout: PathBuf) -> Self {
        let mut kept = vec![scratch.clone(), checkout];
        kept.extend(std::env::current_exe());
        Self {
            kept,
            scratch,
            views: Mutex::default(),
            why_not_hidden: OnceLock::new(),
        }
    }

    /// This host as a test with these tools sees it.
    pub fn get(&self, needs: &Needs) -> Result<Arc<HostView>> {
        let mut views = self.views.lock();
        if let Some(view) = views.get(needs) {
            return Ok(view.clone());
        }
        let directory = self.scratch.join(format!("view{}", views.len()));
        let mut view = HostView::new(directory, needs, &self.kept)?;
        let problem = self
            .why_not_hidden
            .get_or_init(|| view.probe(&self.scratch));
        if problem.is_some() {
            view.restrict_only_path();
        }
        Ok(views.entry(needs.clone()).or_insert(view.into()).clone())
    }

    /// Why tests could reach undeclared tools by their absolute paths, if they could.
    pub fn why_not_hidden(&self) -> Option<&str> {
        self.why_not_hidden.get()?.as_deref()
    }
}

/// How to get a tool, if it is missing.
fn advice(tool: &Tool) -> Option<String> {
    if !tool.required.split_whitespace().all(paths::exists) {
        return Some(tool.advice.to_owned());
    }
    let mut probe = Command::new("sh");
    probe.args(["-ec", tool.probe?]).stdin(Stdio::null());
    let output = match probe.env("PATH", paths::search_path()).output() {
        Ok(output) if output.status.success() => return None,
        Ok(output) => String::from_utf8_lossy(&output.stderr).into_owned(),
        Err(error) => error.to_string(),
    };
    Some(match output.lines().next() {
        Some(line) if !tool.required.is_empty() => format!("installed, but it fails: {line}"),
        _ => tool.advice.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_tool_has_its_own_name_and_includes_only_known_tools() {
        let names = Vec::from_iter(TOOLS.iter().map(|tool| tool.name));
        assert_eq!(Needs::of(&names).unwrap().0.len(), TOOLS.len());
    }

    #[test]
    fn a_tool_brings_the_tools_that_it_includes() {
        assert!(Needs::of(&["docker"]).unwrap().contains("root"));
    }

    #[test]
    fn a_comment_declares_tools_with_any_line_ending() {
        let needs = Needs::from_comment("a\r\n<!-- needs: curl, jq -->\r\nb", "<!-- needs:");
        assert_eq!(needs.unwrap().to_string(), "curl, jq");
    }

    #[test]
    fn a_tool_is_missing_if_a_program_is_absent_or_its_probe_fails() {
        let tool = |required| Tool::installed("tool", required);
        assert_eq!(advice(&tool("sh").probe("true")), None);
        let absent = advice(&tool("sh no-such-program")).unwrap();
        assert!(absent.contains("scripts/setup-test-host"), "{absent}");
        let broken = advice(&tool("sh").probe("echo denied >&2; false")).unwrap();
        assert!(broken.contains("denied"), "{broken}");
    }
}
