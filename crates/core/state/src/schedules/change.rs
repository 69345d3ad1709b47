//! Changes to the records of schedules, and their encoding.

use std::sync::Arc;

use prism_spec::JobSpec;
use prism_types::ScheduleId;

use super::key;
use crate::area::AreaChange;
use crate::codec::format::DataFormat;
use crate::codec::{delete, encode_named, put};
use crate::{KeyValue, State};

/// A change to the records of schedules.
#[derive(Clone, Debug, PartialEq)]
pub enum ScheduleRecordChange {
    /// `schedules/ID`.
    Put(Box<crate::ScheduleRecord>),
    /// `scheduled/ID`: the job that a schedule submits.
    Spec(ScheduleId, Arc<JobSpec>),
    /// Both keys of a schedule removed.
    Removed(ScheduleId),
}

impl AreaChange for ScheduleRecordChange {
    fn apply(&self, state: &mut State) {
        match self {
            Self::Put(record) => {
                state.schedules.insert(record.id, (**record).clone());
            }
            Self::Spec(id, spec) => state.put_scheduled_spec(*id, spec),
            Self::Removed(id) => state.remove_schedule(*id),
        }
    }

    fn encode(&self, _: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::Put(r) => put(key::schedule(r.id), encode_named(r)),
            Self::Spec(id, spec) => put(key::scheduled_spec(*id), encode_named(&**spec)),
            Self::Removed(id) => {
                [delete(key::schedule(*id)), delete(key::scheduled_spec(*id))].concat()
            }
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        match self {
            Self::Put(r) => Some(key::schedule(r.id)),
            _ => None,
        }
    }
}
