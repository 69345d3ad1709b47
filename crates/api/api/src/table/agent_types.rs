//! Routes that manage agent types.

use prism_types::{Noun, Verb};

use super::impact::ACCEPT_DATA_LOSS;
use crate::agent::{AgentTypeDeployed, AgentTypeRollbackBody, AgentTypeView};
use crate::route::{Param, ParamKind, Payload};
use crate::row::{FIT, INTO, LIST_SEARCH, WITHIN, delete, get, param, post, put};
use crate::{Page, Untyped};

const DRY_RUN: Param = param(
    "dry_run",
    ParamKind::Flag,
    "Report the effect without changing the type",
);

declare_routes! {
    /// List agent types by namespace and name
    AgentTypeList() -> Page<AgentTypeView> = get("/api/v1/agent-types", Noun::Agents).query(LIST_SEARCH);

    /// Create an agent type, or deploy a new version of it
    AgentTypePut(Untyped) -> AgentTypeDeployed = put("/api/v1/agent-types/{name}", Noun::Agents)
        .verb(Verb::Create)
        .query(&[FIT, INTO, DRY_RUN])
        .takes(Payload::Spec("agent"))
        .large()
        .needs_disk();

    /// Get an agent type with its versions
    AgentTypeGet() -> AgentTypeView = get("/api/v1/agent-types/{name}", Noun::Agents);

    /// Return an agent type to an earlier version, and resume the agents that the later one broke
    AgentTypeRollback(AgentTypeRollbackBody) -> AgentTypeDeployed =
        post("/api/v1/agent-types/{name}/rollback", Noun::Agents)
        .query(&[WITHIN, DRY_RUN])
        .optional();

    /// Remove an agent type; with `accept_data_loss`, also cancel and delete its agents
    AgentTypeDelete() = delete("/api/v1/agent-types/{name}", Noun::Agents)
        .query(&[WITHIN, ACCEPT_DATA_LOSS]);
}
