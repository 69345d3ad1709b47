//! The kinds of resources that the search and the overview list together, and their addresses.

use prism_api::{AttentionItem, Op, WorkType};

use super::agents::agent_path;
use crate::PageContext;
use crate::urls::segment;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResourceKind {
    Work(WorkType),
    AgentType,
    Volume,
    Node,
}

impl ResourceKind {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let work = WorkType::ALL.iter().copied().map(Self::Work);
        work.chain([Self::AgentType, Self::Volume, Self::Node])
    }

    /// The kind of an item that needs attention. A condition has none.
    pub(super) fn named(word: &str) -> Option<Self> {
        match word {
            AttentionItem::AGENT_TYPE => Some(Self::AgentType),
            AttentionItem::NODE => Some(Self::Node),
            _ => WorkType::named(word).map(Self::Work),
        }
    }

    pub(super) fn singular(self) -> &'static str {
        match self {
            Self::Work(kind) => kind.as_str(),
            Self::AgentType => "agent type",
            Self::Volume => "volume",
            Self::Node => "node",
        }
    }

    pub(super) fn plural(self) -> &'static str {
        match self {
            Self::Work(kind) => kind.plural(),
            Self::AgentType => "agent types",
            Self::Volume => "volumes",
            Self::Node => "nodes",
        }
    }

    pub(super) fn list_op(self) -> Op {
        match self {
            Self::Work(kind) => kind.list_op(),
            Self::AgentType => Op::AgentTypeList,
            Self::Volume => Op::VolumeList,
            Self::Node => Op::NodeList,
        }
    }

    pub(super) fn list_path(self) -> String {
        match self {
            Self::AgentType => "/ui/agents".to_owned(),
            _ => format!("/ui/{}", self.plural()),
        }
    }

    /// The address of one resource. A kind without pages of its own leads to its filtered list.
    pub(super) fn url(
        self,
        cx: &PageContext,
        name: &str,
        id: Option<&str>,
        namespace: Option<&str>,
    ) -> String {
        let list = self.list_path();
        let (path, filter) = match self {
            Self::AgentType => (list, ("type", name)),
            Self::Volume => (list, ("search", name)),
            Self::Work(WorkType::Agent) => (agent_path(name), ("", "")),
            Self::Work(WorkType::Workload | WorkType::Stack | WorkType::Schedule) => {
                (format!("{list}/{}", segment(name)), ("", ""))
            }
            _ => (format!("{list}/{}", segment(id.unwrap_or(name))), ("", "")),
        };
        let namespace = namespace.or(cx.query("namespace")).unwrap_or_default();
        cx.url_with(&path, &[("namespace", namespace), filter])
    }
}
