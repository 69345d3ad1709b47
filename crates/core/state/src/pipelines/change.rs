//! Changes to the records of runs, and their encoding.

use std::sync::Arc;

use prism_spec::JobSpec;
use prism_types::PipelineId;

use crate::area::AreaChange;
use crate::codec::{DataFormat, delete, encode_named, put};
use crate::{KeyValue, PipelineRun, State};

/// A change to the runs of pipelines.
#[derive(Clone, Debug, PartialEq)]
pub enum PipelineChange {
    /// `pipelines/ID`.
    Put(Arc<PipelineRun>),
    /// `stages/ID/INDEX`: the job that a stage submits.
    Spec(PipelineId, usize, Arc<JobSpec>),
    /// A stage's spec was removed, because its run has finished.
    SpecRemoved(PipelineId, usize),
    /// A finished run was removed.
    Removed(PipelineId),
}

pub(super) fn run_key(id: PipelineId) -> String {
    format!("pipelines/{id}")
}

fn spec_key(id: PipelineId, stage: usize) -> String {
    format!("stages/{id}/{stage:03}")
}

impl AreaChange for PipelineChange {
    fn apply(&self, state: &mut State) {
        let (table, footprints) = (&mut state.pipelines, &mut state.index.cluster.footprints);
        let released = match self {
            Self::Put(run) => return table.put(run),
            Self::Removed(id) => return table.remove(*id),
            Self::Spec(id, stage, spec) => {
                footprints.add_scheduled(spec);
                table.specs.insert((*id, *stage), Arc::clone(spec))
            }
            Self::SpecRemoved(id, stage) => table.specs.remove(&(*id, *stage)),
        };
        if let Some(spec) = released {
            footprints.remove_scheduled(&spec);
        }
    }

    fn encode(&self, _: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::Put(run) => put(run_key(run.id), encode_named(&**run)),
            Self::Spec(id, stage, spec) => put(spec_key(*id, *stage), encode_named(&**spec)),
            Self::SpecRemoved(id, stage) => delete(spec_key(*id, *stage)),
            Self::Removed(id) => delete(run_key(*id)),
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        match self {
            Self::Put(run) => Some(run_key(run.id)),
            _ => None,
        }
    }
}
