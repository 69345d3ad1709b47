//! Restarts, health checks and dependencies.

use prism_spec::{
    DependencyCondition, HealthCheck, HealthProbe, HealthSchedule, RestartMode, WorkloadDependency,
};
use prism_types::{Millis, is_default};

use super::ServiceReader;
use crate::field::{KeyField, KeyResult};
use crate::names::workload_name;

/// Docker's default interval and timeout.
const HEALTH_PERIOD: Millis = Millis(30_000);
const COMPLETED: &str = "service_completed_successfully";

impl ServiceReader<'_> {
    pub(super) fn restart(&mut self, field: &KeyField<'_>) -> KeyResult {
        let (mode, retries) = field.convert(
            "no, always, unless-stopped or on-failure[:RETRIES]",
            |text| {
                Some(match text {
                    "no" | "false" => (RestartMode::Never, 0),
                    "always" => (RestartMode::Always, 0),
                    "unless-stopped" => (RestartMode::UnlessStopped, 0),
                    "on-failure" => (RestartMode::OnFailure, 0),
                    _ => (
                        RestartMode::OnFailure,
                        text.strip_prefix("on-failure:")?.parse().ok()?,
                    ),
                })
            },
        )?;
        self.set_restart(mode, retries);
        Ok(())
    }

    pub(super) fn restart_policy(&mut self, table: &KeyField<'_>) {
        let (mut mode, mut retries) = (RestartMode::Always, 0);
        self.each(table.settings(), |reader, field| {
            match (field.key, field.node.as_str()) {
                ("condition", Some("any" | "always" | "unless-stopped")) => {}
                ("condition", Some("none" | "no")) => mode = RestartMode::Never,
                ("condition", Some("on-failure")) => mode = RestartMode::OnFailure,
                ("condition", _) => return Err(field.note("expected none, on-failure or any")),
                ("max_attempts", _) => retries = field.count()?,
                ("delay" | "window", _) => reader
                    .report
                    .no_effect(field, "restarts use Prism's backoff"),
                _ => return Err(field.unsupported()),
            }
            Ok(())
        });
        self.set_restart(mode, retries);
    }

    /// Zero retries means no limit, as in Docker.
    fn set_restart(&mut self, mode: RestartMode, retries: u32) {
        let restart = &mut self.draft.instance.restart;
        restart.policy = mode;
        restart.max_retries = (retries > 0 && mode != RestartMode::Never).then_some(retries);
    }

    pub(super) fn healthcheck(&mut self, table: &KeyField<'_>) -> KeyResult {
        self.report.only(
            table,
            &[
                "test",
                "disable",
                "interval",
                "timeout",
                "retries",
                "start_period",
                "start_interval",
            ],
        );
        let test = table.optional("test", KeyField::texts)?.unwrap_or_default();
        if table.flag("disable") || test.first().is_some_and(|kind| kind == "NONE") {
            return self.set(table, |d| d.docker.program.ignore_image_health = true);
        }
        let schedule = health_schedule(table)?;
        let command = match test.split_first() {
            Some((kind, rest @ [_, ..])) if kind == "CMD" => rest.to_vec(),
            Some((kind, rest @ [_, ..])) if kind == "CMD-SHELL" => {
                [&["/bin/sh".to_owned(), "-c".to_owned()], rest].concat()
            }
            Some(_) => {
                return Err(table
                    .need("test")?
                    .note("expected CMD or CMD-SHELL followed by a command"));
            }
            None => {
                // The schedule has the same limits as that of a complete check.
                self.set(table, |d| {
                    d.instance.health = Some(assumed_check(&schedule))
                })?;
                self.draft.instance.health = None;
                *self.draft.docker.program.image_health = schedule;
                return Ok(());
            }
        };
        let check = schedule.applied_to(default_check(command));
        self.set_value(table, Some(check), |d| &mut d.instance.health)
    }

    pub(super) fn dependency(&mut self, field: &KeyField<'_>) -> KeyResult {
        self.report
            .only(field, &["condition", "required", "restart"]);
        let dependency = WorkloadDependency {
            workload: workload_name(&self.stack.options.name, field.key),
            condition: match field.node.str_of("condition") {
                None | Some("service_started") => DependencyCondition::Started,
                Some("service_healthy") => DependencyCondition::Healthy,
                Some(COMPLETED) => DependencyCondition::Completed,
                Some(_) => return Err(field.need("condition")?.unsupported()),
            },
            required: field.node.bool_of("required").unwrap_or(true),
            restart: field.flag("restart"),
        };
        self.push(field, dependency, |d| &mut d.instance.service.depends_on)
    }

    /// Derives the settings that depend on several keys.
    pub(super) fn settle_lifecycle(&mut self) {
        let (project, draft) = (self.stack.project, &mut self.draft);
        let services = project
            .services()
            .map(|(_, node)| node)
            .chain(project.disabled_services.values());
        let mut dependents =
            services.filter_map(|other| other.get_path(&["depends_on", self.service.key]));
        draft.policy.one_shot |=
            dependents.any(|entry| entry.str_of("condition") == Some(COMPLETED));
        let mode = &mut draft.instance.restart.policy;
        if draft.policy.one_shot && matches!(mode, RestartMode::Always | RestartMode::UnlessStopped)
        {
            *mode = RestartMode::OnFailure;
            self.report.warn(
                self.service,
                "must run to completion, so it is restarted only on failure",
            );
        }
        // A rollout must not fail while the health check still allows the service to start.
        let schedule = &*draft.docker.program.image_health;
        let tuned = (!is_default(schedule)).then(|| assumed_check(schedule));
        if let Some(check) = draft.instance.health.as_ref().or(tuned.as_ref()) {
            let probes = check
                .interval
                .0
                .saturating_add(check.timeout.0)
                .saturating_mul(check.retries.into());
            let update = &mut draft.policy.update;
            let needed = probes
                .saturating_add(check.start_period.0)
                .saturating_add(update.min_healthy.0);
            update.deadline = update.deadline.max(Millis(needed));
        }
    }
}

/// Zero selects the default, as in Docker.
fn health_schedule(table: &KeyField<'_>) -> KeyResult<HealthSchedule> {
    let period = |key| {
        table
            .optional(key, KeyField::duration)
            .map(|period| period.filter(|period| period.0 > 0))
    };
    Ok(HealthSchedule {
        interval: period("interval")?,
        timeout: period("timeout")?,
        retries: table
            .optional("retries", KeyField::count)?
            .filter(|count| *count > 0),
        start_period: period("start_period")?,
        start_interval: period("start_interval")?,
    })
}

fn default_check(command: Vec<String>) -> HealthCheck {
    HealthCheck {
        interval: HEALTH_PERIOD,
        timeout: HEALTH_PERIOD,
        ..HealthCheck::new(HealthProbe::Command(command))
    }
}

/// Stands in for the image's check, which is unknown during translation.
fn assumed_check(schedule: &HealthSchedule) -> HealthCheck {
    schedule.applied_to(default_check(vec!["true".to_owned()]))
}
