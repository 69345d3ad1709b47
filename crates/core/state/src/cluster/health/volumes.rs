//! Each volume is available.

use prism_types::{Condition, ConditionKey, ConditionKind, NodeState};

use crate::{DataSubject, State, VolumeRecord, VolumeState};

impl State {
    /// The volumes that are lost or on an offline node. A job or sandbox reports its own volumes.
    pub(crate) fn unavailable_volumes(&self) -> impl Iterator<Item = Condition> {
        self.volumes()
            .filter(|it| it.owner().is_none() && !it.removing)
            .filter_map(|it| self.volume_unavailability(it))
    }

    fn volume_unavailability(&self, volume: &VolumeRecord) -> Option<Condition> {
        let key = || ConditionKey {
            namespace: volume.namespace().parse().ok(),
            ..ConditionKind::VolumeUnavailable.of(volume.name())
        };
        if volume.state == VolumeState::Lost {
            let subject = DataSubject::Volume(volume.key.clone());
            let mut operations = self.operations_on(&subject);
            let is_being_restored = operations.any(|it| !it.kind.sources().is_empty());
            let message = self.lost_volume_message(&volume.key)?;
            return (!is_being_restored).then(|| key().critical(message));
        }
        let node = self.node(volume.node)?.record();
        (volume.is_available() && node.state == NodeState::Offline)
            .then(|| key().warning(format!("its node {} is offline", node.name)))
    }
}
