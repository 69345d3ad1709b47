//! Reads an agent's fork points from memory and from their archive.

use std::sync::Arc;

use prism_agents::{ArchivedPoints, ForkPoint};
use prism_state::State;
use prism_types::{AgentId, Name, Reason, Rejection, named};

use crate::service::{find, internal};
use crate::{AgentService, Result};

impl AgentService {
    /// An agent's kept points, oldest first.
    pub async fn fork_points(&self, id: AgentId) -> Result<Vec<Arc<ForkPoint>>> {
        let read = |s: &State| -> Result<_> {
            Ok((
                find(s, id)?.namespace.clone(),
                s.agents().archived_fork_points(id),
                Vec::from_iter(s.agents().recent_fork_points(id).cloned()),
            ))
        };
        let (namespace, archived, recent) = self.control.read(read).await?;
        let mut points = self.read_points(&namespace, archived).await?;
        points.extend(recent);
        Ok(points)
    }

    /// The point of one turn, by default the last.
    pub async fn fork_point(&self, id: AgentId, turn: Option<u64>) -> Result<Arc<ForkPoint>> {
        let read = |s: &State| -> Result<_> {
            let (agent, table) = (find(s, id)?, s.agents());
            let wanted = turn.or(agent.turns.as_ref().map(|turns| turns.last));
            let mut recent = table.recent_fork_points(id);
            let archived = table.archived_fork_points(id);
            Ok((
                agent.namespace.clone(),
                wanted,
                recent.find(|it| Some(it.turn) == wanted).cloned(),
                archived.filter(|it| Some(it.first) <= wanted),
                table.missing_fork_point(agent, wanted),
            ))
        };
        let (namespace, wanted, recent, archived, missing) = self.control.read(read).await?;
        if let Some(point) = recent {
            return Ok(point);
        }
        let mut points = self.read_points(&namespace, archived).await?.into_iter();
        points.find(|it| Some(it.turn) == wanted).ok_or(missing)
    }

    pub(crate) async fn read_points(
        &self,
        namespace: &Name,
        archived: Option<ArchivedPoints>,
    ) -> Result<Vec<Arc<ForkPoint>>> {
        let Some(archived) = archived else {
            return Ok(Vec::new());
        };
        let blobs = self.control.blobs();
        let bytes = blobs.get_archive(namespace, archived.blob).await?;
        let decode = move || -> Option<Vec<Arc<ForkPoint>>> {
            named::decode(&zstd::decode_all(&bytes[..]).ok()?).ok()
        };
        let points = prism_spawn::blocking(decode).await.map_err(internal)?;
        points.ok_or_else(|| Rejection::new(Reason::Lost, "an archive of fork points is damaged"))
    }
}
