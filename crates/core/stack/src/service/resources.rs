//! Limits, reservations and GPUs. As in Compose, a limit reserves nothing.

use prism_spec::limits;
use prism_types::{MilliCpu, MilliGpu};

use super::ServiceReader;
use crate::field::{KeyField, KeyResult};

impl ServiceReader<'_> {
    pub(super) fn resources_key(&mut self, field: &KeyField<'_>) -> KeyResult {
        match field.key {
            "limits" => self.each(field.settings(), Self::limit),
            "reservations" => self.each(field.settings(), Self::reservation),
            _ => return Err(field.unsupported()),
        }
        Ok(())
    }

    pub(super) fn limit(&mut self, field: &KeyField<'_>) -> KeyResult {
        match field.key {
            _ if matches!(field.node.to_text().as_deref(), Some("0" | "-1")) => Ok(()),
            "cpus" => {
                self.draft.instance.options.unlimited.cpu = false;
                self.set_value(field, cpus(field)?, |d| &mut d.instance.resources.cpu)
            }
            "memory" | "mem_limit" => {
                let memory = field.size()?;
                self.set(field, |d| {
                    d.instance.options.unlimited.memory = false;
                    d.instance.resources.memory = memory;
                    d.instance.requests.memory = d.instance.requests.memory.min(memory);
                })
            }
            "pids" | "pids_limit" => self.set_value(field, field.count()?, |d| &mut d.docker.pids),
            _ => Err(field.unsupported()),
        }
    }

    pub(super) fn reservation(&mut self, field: &KeyField<'_>) -> KeyResult {
        let instance = &mut self.draft.instance;
        let (requests, limits, unlimited) = (
            &mut instance.requests,
            &mut instance.resources,
            instance.options.unlimited,
        );
        match field.key {
            "cpus" => requests.cpu = reserve(field, cpus(field)?, &mut limits.cpu, unlimited.cpu)?,
            "memory" | "mem_reservation" => {
                requests.memory =
                    reserve(field, field.size()?, &mut limits.memory, unlimited.memory)?
            }
            "devices" => self.each_item(field, Self::gpu),
            _ => return Err(field.unsupported()),
        }
        Ok(())
    }

    pub(super) fn gpu(&mut self, field: &KeyField<'_>) -> KeyResult {
        self.report
            .only(field, &["capabilities", "count", "driver"]);
        let capabilities = field
            .optional("capabilities", KeyField::texts)?
            .unwrap_or_default();
        let is_gpu = capabilities
            .iter()
            .all(|name| matches!(name.as_str(), "gpu" | "compute" | "utility"));
        if !is_gpu || !matches!(field.node.str_of("driver"), None | Some("nvidia")) {
            return Err(field.note(
                "only GPUs can be reserved; use `driver: nvidia` and `capabilities: [gpu]`",
            ));
        }
        let count = match field
            .get("count")
            .filter(|count| count.node.as_i64() != Some(-1))
        {
            Some(count) => count.count()?,
            None => {
                self.report.warn(
                    field,
                    "reserves one GPU instead of all; set `count` for more",
                );
                1
            }
        };
        let total = MilliGpu(
            count
                .saturating_mul(MilliGpu::ONE.0)
                .saturating_add(self.draft.instance.resources.gpu.0),
        );
        self.set(field, |d| {
            (d.instance.resources.gpu, d.instance.requests.gpu) = (total, total)
        })
    }
}

/// Checks a reservation against its limit, and raises a limit that is only nominal.
fn reserve<T: Copy + Ord>(
    field: &KeyField<'_>,
    amount: T,
    limit: &mut T,
    is_nominal: bool,
) -> KeyResult<T> {
    if amount > *limit && !is_nominal {
        return Err(field.note("the reservation exceeds the limit; lower it"));
    }
    *limit = amount.max(*limit);
    Ok(amount)
}

fn cpus(field: &KeyField<'_>) -> KeyResult<MilliCpu> {
    field.convert(&format!("0.001 to {} CPUs", limits::CPU_MAX), |text| {
        let milli = (text.parse::<f64>().ok()? * 1_000.0).round();
        (1.0..=f64::from(limits::CPU_MAX.0))
            .contains(&milli)
            .then_some(MilliCpu(milli as u32))
    })
}
