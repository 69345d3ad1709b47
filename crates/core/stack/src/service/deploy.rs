//! The `deploy` section: replicas, updates and placement.

use prism_spec::{Constraint, UpdateOrder, limits};

use super::ServiceReader;
use super::draft::equals;
use crate::field::{KeyField, KeyResult};

impl ServiceReader<'_> {
    pub(super) fn deploy_key(&mut self, field: &KeyField<'_>) -> KeyResult {
        match (field.key, field.node.as_str()) {
            ("mode", Some("replicated")) | ("endpoint_mode", Some("vip")) => {}
            ("mode", Some("global")) => self.draft.policy.per_node = true,
            ("mode", Some("replicated-job")) => self.draft.policy.one_shot = true,
            ("mode", _) => return Err(field.note("expected replicated, global or replicated-job")),
            ("endpoint_mode", _) => return Err(field.note("a service's name always has one fixed address; look up tasks.NAME for its instances")),
            ("replicas", _) => self.replicas(field)?,
            ("labels", _) => self.each(field.entries(), Self::workload_label),
            ("resources", _) => self.each(field.settings(), Self::resources_key),
            ("restart_policy", _) => self.restart_policy(field),
            ("update_config", _) => self.each(field.settings(), Self::update_key),
            ("rollback_config", _) => self.report.no_effect(field, "rollbacks follow `update_config`"),
            ("placement", _) => self.each(field.settings(), Self::placement_key),
            _ => return Err(field.unsupported()),
        }
        Ok(())
    }

    pub(super) fn replicas(&mut self, field: &KeyField<'_>) -> KeyResult {
        if self
            .service
            .node
            .get("deploy")
            .and_then(|deploy| deploy.str_of("mode"))
            == Some("global")
        {
            return Err(
                field.note("a global service has one replica on each node; remove this key")
            );
        }
        self.set_value(field, field.count()?, |d| &mut d.replicas)
    }

    fn update_key(&mut self, field: &KeyField<'_>) -> KeyResult {
        let update = &mut self.draft.policy.update;
        match (field.key, field.node.as_str()) {
            ("order", Some("start-first")) => update.order = Some(UpdateOrder::StartFirst),
            ("order", Some("stop-first")) => update.order = Some(UpdateOrder::StopFirst),
            ("failure_action", Some("rollback")) => update.rollback = true,
            ("failure_action", Some("pause")) => update.rollback = false,
            ("max_failure_ratio", _) => self
                .report
                .no_effect(field, "a rollout stops at its first failure"),
            ("failure_action", _) => {
                return Err(field.note("a rollout stops at its first failure; remove this key"));
            }
            ("parallelism", _) => {
                update.max_surge = match field.count()? {
                    0 => limits::REPLICAS_MAX,
                    count => count.min(limits::REPLICAS_MAX),
                };
                // Keys are read in alphabetical order, so `order` is known.
                if update.order == Some(UpdateOrder::StopFirst)
                    && !self.draft.instance.has_shared_writable_volume()
                {
                    update.max_unavailable = Some(update.max_surge);
                }
            }
            ("delay" | "monitor", _) => {
                let extra = field.duration()?.0.saturating_sub(update.min_healthy.0);
                update.min_healthy.0 += extra;
                update.deadline.0 = update.deadline.0.saturating_add(extra);
            }
            _ => return Err(field.unsupported()),
        }
        Ok(())
    }

    fn placement_key(&mut self, field: &KeyField<'_>) -> KeyResult {
        match field.key {
            "constraints" => self.each_item(field, Self::constraint),
            "preferences" => self.each_item(field, Self::preference),
            "max_replicas_per_node" => {
                return Err(
                    field.note("replicas cannot be capped per node; use `x-prism: {spread: node}`")
                );
            }
            _ => return Err(field.unsupported()),
        }
        Ok(())
    }

    fn constraint(&mut self, field: &KeyField<'_>) -> KeyResult {
        let text = field.text()?;
        let negated = text.contains("!=");
        let (key, value) = text
            .split_once(if negated { "!=" } else { "==" })
            .ok_or_else(|| field.note("expected KEY==VALUE or KEY!=VALUE"))?;
        let (key, value) = (key.trim(), value.trim());
        if key == "node.platform.os" && (value == "linux") != negated {
            return Ok(());
        }
        let new = Constraint {
            negated,
            ..equals(node_key(field, key)?, value)
        };
        let constraints = &mut self.draft.instance.attached.placement.constraints;
        match constraints.iter_mut().find(|old| old.key == new.key) {
            None => self.push(field, new, |d| {
                &mut d.instance.attached.placement.constraints
            })?,
            Some(old) if old.negated && negated => {
                old.values.extend(new.values);
                old.values.sort();
                old.values.dedup();
            }
            Some(old) if *old == new => {}
            Some(old) => {
                return Err(field.note(format!("{old} already constrains this key; remove one")));
            }
        }
        Ok(())
    }

    fn preference(&mut self, field: &KeyField<'_>) -> KeyResult {
        self.report.only(field, &["spread"]);
        if self.draft.policy.spread.is_some() {
            return Err(field.note("replicas are spread by one label only; remove this entry"));
        }
        let key = match node_key(field, &field.need("spread")?.text()?)? {
            "node.id" | "node.name" => "node".to_owned(),
            key => key.to_owned(),
        };
        self.set_value(field, Some(key), |d| &mut d.policy.spread)
    }
}

fn node_key<'a>(field: &KeyField<'_>, key: &'a str) -> KeyResult<&'a str> {
    match key {
        "node.id" => Ok(key),
        "node.hostname" => Ok("node.name"),
        "node.platform.arch" => Ok("node.arch"),
        _ => key.strip_prefix("node.labels.").ok_or_else(|| field.note(format!("nodes cannot be selected by {key:.80}; use node.labels.NAME, node.hostname, node.id or node.platform.arch"))),
    }
}
