//! Checks across fields whose outcome can change once the image is known.

use prism_types::signal_number;

use super::WorkloadSpec;
use crate::error::quoted;
use crate::limits;

impl WorkloadSpec {
    /// Checks that an update can keep a stated `max_unavailable`.
    ///
    /// # Errors
    /// Returns why instances must stop first, and the value that would allow it.
    pub fn check_update(&self) -> Result<(), String> {
        let (update, spec) = (&self.policy.update, &*self.instance);
        let Some(limit) = update.max_unavailable.filter(|_| update.stops_first(spec)) else {
            return Ok(());
        };
        let is_shared = spec.has_shared_writable_volume();
        let needed = match is_shared && !self.policy.per_node {
            true => self.most_replicas().max(1),
            false => 1,
        };
        if limit >= needed {
            return Ok(());
        }
        if spec.vm().is_some() {
            return Err(format!(
                "max_unavailable is {limit}, but a VM stops before its next revision starts; raise it to {needed}"
            ));
        }
        let cause = if is_shared {
            "they share a writable volume"
        } else if update.order.is_some() {
            "the order is stop-first"
        } else if update.max_surge == 0 {
            "max_surge is 0"
        } else if spec.has_node_data() {
            "the image declares a volume"
        } else {
            "they hold a device or use the node's network"
        };
        Err(format!(
            "max_unavailable is {limit}, but old instances stop before new ones start because {cause}; raise it to {needed}, or set `order: start-first` if both revisions can run at once"
        ))
    }

    /// Checks a spec whose image has been resolved. Includes [`Self::check_update`].
    ///
    /// # Errors
    /// Returns the first problem and a fix.
    pub fn check_resolved(&self) -> Result<(), String> {
        let spec = &*self.instance;
        if let Some((program, image)) = spec.program().zip(spec.written_image()) {
            if spec.main_command().is_empty() {
                return Err(format!(
                    "image {image} has no ENTRYPOINT or CMD to run; set `command`"
                ));
            }
            if let Some(signal) = &spec.resolved.image_config.stop_signal
                && !signal.is_empty()
                && program.stop_signal.is_none()
                && signal_number(signal).is_none()
            {
                let signal = quoted(signal);
                return Err(format!(
                    "image {image} has the unknown STOPSIGNAL {signal}; set `stop_signal`"
                ));
            }
            let (volumes, most) = (spec.image_volumes().len(), limits::VOLUMES_MAX);
            if volumes > most {
                return Err(format!(
                    "image {image} declares {volumes} volumes, and the limit is {most}; set `image_volumes: false`"
                ));
            }
        }
        self.check_replicas()?;
        self.check_update()
    }

    pub(crate) fn check_replicas(&self) -> Result<(), String> {
        let (count, (most, of)) = (self.most_replicas(), self.instance.replica_limit());
        match count > most {
            true => Err(format!("{count} replicas; the limit is {most} for {of}")),
            false => Ok(()),
        }
    }

    fn most_replicas(&self) -> u32 {
        let scale = self.policy.scale.as_ref();
        scale.map_or(self.initial_replicas(), |scale| scale.max)
    }
}
