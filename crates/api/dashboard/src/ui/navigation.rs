//! The sidebar: sections, the namespace menu and the user.

use askama::Template;
use askama::filters::HtmlSafe;
use prism_api::Op;

use super::Link;
use crate::PageContext;

/// A section's label, its path and the operation that a user needs to see it.
type Section = (&'static str, &'static str, Op);

const GROUPS: &[&[Section]] = &[
    &[
        ("Overview", "/", Op::OverviewGet),
        ("Nodes", "/ui/nodes", Op::NodeList),
        ("Pools", "/ui/pools", Op::PoolList),
        ("Clusters", "/ui/clusters", Op::RemoteClusterList),
        ("Events", "/ui/events", Op::EventList),
    ],
    &[
        ("Jobs", "/ui/jobs", Op::JobList),
        ("Sweeps", "/ui/sweeps", Op::SweepList),
        ("Pipelines", "/ui/pipelines", Op::PipelineList),
        ("Schedules", "/ui/schedules", Op::ScheduleList),
    ],
    &[
        ("Workloads", "/ui/workloads", Op::WorkloadList),
        ("Stacks", "/ui/stacks", Op::StackList),
        ("Builds", "/ui/builds", Op::BuildList),
        ("Images", "/ui/images", Op::ImageList),
        ("Volumes", "/ui/volumes", Op::VolumeList),
        ("Secrets", "/ui/secrets", Op::SecretList),
        ("Sandboxes", "/ui/sandboxes", Op::SandboxList),
        ("Agents", "/ui/agents", Op::AgentList),
    ],
    &[
        ("Namespaces", "/ui/namespaces", Op::NamespaceList),
        ("Usage", "/ui/usage", Op::UsageList),
        ("Tokens", "/ui/tokens", Op::TokenList),
        ("Audit", "/ui/audit", Op::OrphanList),
    ],
];
const SEARCH: &str = "/ui/search";
const SUBMIT: &str = "/ui/submit";
const ALL_NAMESPACES: &str = "All namespaces";

#[derive(Debug, Template)]
#[template(path = "ui/navigation.html")]
pub(super) struct Navigation {
    base: String,
    home: String,
    search_url: String,
    /// The text of the current search.
    searched: String,
    /// Kept by the search, although it covers all namespaces.
    selected_namespace: Option<String>,
    namespace: String,
    namespaces: Vec<Link>,
    namespaces_url: Option<String>,
    groups: Vec<Vec<Link>>,
    submit_url: Option<String>,
    user: String,
    role: &'static str,
}

impl HtmlSafe for Navigation {}

impl Navigation {
    pub(super) fn new(cx: &PageContext) -> Self {
        let current = section(cx).map(|(_, path, _)| path);
        let groups = GROUPS.iter().map(|group| {
            let allowed = group.iter().filter(|(_, _, op)| cx.can(*op));
            allowed
                .map(|&(label, path, _)| Link::new(label, cx.url(path), current == Some(path)))
                .collect::<Vec<_>>()
        });
        Self {
            base: cx.location().base.clone(),
            home: cx.url("/"),
            search_url: cx.url_in(SEARCH, ""),
            searched: (cx.query("q").filter(|_| is_under(cx, SEARCH)))
                .unwrap_or_default()
                .to_owned(),
            selected_namespace: cx.query("namespace").map(str::to_owned),
            namespace: cx.namespace().unwrap_or(ALL_NAMESPACES).to_owned(),
            namespaces: namespace_links(cx),
            namespaces_url: cx.can(Op::NamespaceList).then(|| cx.url("/ui/namespaces")),
            groups: groups.filter(|links| !links.is_empty()).collect(),
            submit_url: can_submit(cx).then(|| cx.url(SUBMIT)),
            user: cx.caller().name.clone(),
            role: cx.caller().role.as_str(),
        }
    }
}

fn can_submit(cx: &PageContext) -> bool {
    [Op::JobSubmit, Op::SweepSubmit, Op::WorkloadApply]
        .into_iter()
        .any(|op| cx.can(op))
}

/// The path of the first page that the user's token allows.
pub(crate) fn first_allowed_page(cx: &PageContext) -> Option<&'static str> {
    let mut sections = GROUPS.iter().copied().flatten().copied();
    sections
        .find(|(_, _, op)| cx.can(*op))
        .map(|(_, path, _)| path)
        .or(can_submit(cx).then_some(SUBMIT))
}

/// Links to the list that the current page belongs to, unless the page is that list.
pub(super) fn parent(cx: &PageContext) -> Option<Link> {
    let (label, path, _) = section(cx)?;
    (cx.location().path != path).then(|| Link::new(label, cx.url(path), false))
}

/// Whether the user may see the section that a link leads to. Other links count as reachable.
pub(crate) fn is_reachable(cx: &PageContext, href: &str) -> bool {
    let target = href.strip_prefix(&cx.location().base).unwrap_or(href);
    let path = target.split(['?', '#']).next().unwrap_or_default();
    let mut sections = GROUPS.iter().copied().flatten();
    sections.all(|(_, section, op)| !contains(section, path) || cx.caller().may(*op))
}

fn section(cx: &PageContext) -> Option<Section> {
    GROUPS
        .iter()
        .copied()
        .flatten()
        .copied()
        .find(|(_, path, _)| is_under(cx, path))
}

fn is_under(cx: &PageContext, path: &str) -> bool {
    contains(path, &cx.location().path)
}

fn contains(section: &str, path: &str) -> bool {
    let rest = path.strip_prefix(section);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// A resource exists in one namespace, so switching leads to its section's list.
fn namespace_links(cx: &PageContext) -> Vec<Link> {
    let path = match section(cx) {
        Some((_, path, _)) => path,
        None if is_under(cx, SUBMIT) => SUBMIT,
        None => "/",
    };
    let selected = cx.namespace().unwrap_or_default();
    let link = |label: &str, name: &str| Link::new(label, cx.url_in(path, name), name == selected);
    let mut links = Vec::new();
    if cx.only_namespace().is_none() {
        links.push(link(ALL_NAMESPACES, ""));
    }
    links.extend(
        cx.menu_namespaces()
            .iter()
            .map(|name| link(name.as_str(), name.as_str())),
    );
    links
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scoped_token_reaches_only_its_sections() {
        let cx = PageContext::for_test("/ui/jobs")
            .with_caller(|caller| caller.resources = Some(vec![prism_types::Noun::Jobs]));
        assert!(is_reachable(&cx, "/prism/ui/jobs/a?state=FAILED"));
        assert!(is_reachable(&cx, "https://app.test/ui/nodes"));
        assert!(!is_reachable(&cx, "/prism/ui/events?subject=a"));
        assert!(!is_reachable(&cx, "/prism/?namespace=lab"));
    }

    #[test]
    fn every_kind_of_work_has_a_section() {
        for kind in prism_api::WorkType::ALL {
            let cx = PageContext::for_test(&format!("/ui/{}", kind.plural()));
            assert_eq!(section(&cx).map(|(_, _, op)| op), Some(kind.list_op()));
        }
    }
}
