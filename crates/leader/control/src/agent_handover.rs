//! Ensures that agents' data outlives the removal of a server.

use std::collections::BTreeSet;

use prism_agents::AgentClass;
use prism_protocol::{DataCall, NodeRpc};
use prism_state::State;
use prism_types::{Name, NodeId, Reason, Rejection};

use crate::Control;

/// The agents that an error names.
const NAMES_SHOWN: usize = 5;

/// Digests of uploaded content, with their namespaces.
pub type Digests = BTreeSet<(Name, String)>;

/// The trees of all agents' programs. A sub-agent can have an older program than its parent.
pub fn program_trees(state: &State) -> Digests {
    let mut trees = Digests::new();
    for spec in state.agent_specs() {
        for digest in spec.tree_digests() {
            trees.insert((spec.namespace.clone(), digest.to_owned()));
        }
    }
    trees
}

/// Names the first few agents that can still run and need one of these trees.
pub fn program_users(state: &State, trees: &Digests) -> Option<String> {
    trees.first()?;
    let needs_tree = |class: &AgentClass| {
        let is_listed =
            |digest: &str| trees.contains(&(class.namespace.clone(), digest.to_owned()));
        class.can_continue
            && state
                .program_with(&class.program)
                .is_some_and(|program| program.instance.tree_digests().into_iter().any(is_listed))
    };
    let table = state.agents();
    let resident = table.resident().filter(|agent| needs_tree(&agent.class()));
    let mut first = Vec::from_iter(resident.map(|agent| (agent.id, agent.name.clone())));
    let mut total = first.len();
    for (class, count) in table.cold_classes().filter(|(class, _)| needs_tree(class)) {
        first.extend(table.cold_members(&class).take(NAMES_SHOWN));
        total += count;
    }
    first.sort_unstable();
    let names = Vec::from_iter(first.iter().take(NAMES_SHOWN).map(|it| it.1.to_string()));
    match (names.len(), total - names.len()) {
        (0, _) => state.agent_type_using(true, |spec| {
            let mut digests = spec.tree_digests().into_iter();
            digests.any(|digest| trees.contains(&(spec.namespace.clone(), digest.to_owned())))
        }),
        (1, _) => Some(format!("agent {}", names[0])),
        (_, 0) => Some(format!("agents {}", names.join(", "))),
        (_, more) => Some(format!("agents {} and {more} more", names.join(", "))),
    }
}

async fn ensure_copy(server: &dyn NodeRpc, (namespace, digest): &(Name, String)) -> bool {
    let call = DataCall::Hold(namespace.clone(), vec![digest.clone()], None);
    server.call(call).await.is_ok()
}

impl Control {
    /// Copies agents' directories, values and programs to the other connected servers before the
    /// server `leaving` is removed.
    ///
    /// # Errors
    /// Fails if `leaving` may still have the only copy of any data.
    pub async fn hand_over_agent_data(&self, leaving: NodeId) -> Result<(), Rejection> {
        if !self.has_agent_data().await {
            return Ok(());
        }
        self.blobs().repair(Some(leaving)).await?;
        let mut remaining_servers = self.data_servers().await;
        remaining_servers.retain(|node| node.id != leaving);
        let mut at_risk = Digests::new();
        for tree in self.read(program_trees).await {
            let mut is_safe = false;
            for server in &remaining_servers {
                is_safe |= ensure_copy(&*server.service, &tree).await;
            }
            if !is_safe && let Some(server) = self.node(leaving) {
                // If the leaving server is connected and lacks these files too, removing it loses nothing.
                is_safe = !ensure_copy(&*server, &tree).await && self.node(leaving).is_some();
            }
            at_risk.extend((!is_safe).then_some(tree));
        }
        match self.read(|s| program_users(s, &at_risk)).await {
            Some(agents) => Err(Rejection::new(
                Reason::Conflict,
                format!("no other server has the program files of {agents}"),
            )),
            None => Ok(()),
        }
    }
}
