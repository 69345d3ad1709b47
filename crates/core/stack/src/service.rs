//! Translates one service, key by key.

mod container;
mod deploy;
mod draft;
mod files;
mod finish;
mod host;
mod image;
mod lifecycle;
mod network;
mod ports;
mod resources;
mod tmpfs;
mod volumes;

use prism_spec::{StackEngine, limits};
use prism_types::is_default;

use crate::field::{KeyField, KeyResult};
use crate::report::StackReport;
use crate::translate::StackContext;
use crate::{StackPermission, tuning};
use draft::ServiceDraft;
pub(crate) use finish::finish;
pub(crate) use network::default_egress;

struct ServiceReader<'a> {
    stack: &'a StackContext<'a>,
    service: &'a KeyField<'a>,
    report: &'a mut StackReport,
    draft: ServiceDraft,
}

pub(crate) fn read(
    stack: &StackContext<'_>,
    service: &KeyField<'_>,
    report: &mut StackReport,
) -> ServiceDraft {
    let draft = ServiceDraft::new(stack.options, service.key);
    let mut reader = ServiceReader {
        stack,
        service,
        report,
        draft,
    };
    // Other keys depend on the networks, and `deploy` overrides its older equivalents.
    let mut fields = service.settings();
    fields.sort_by_key(|field| match field.key {
        "networks" | "network_mode" => 0,
        "deploy" => 2,
        _ => 1,
    });
    reader.each(fields, ServiceReader::key);
    let image = reader.image();
    reader.report.record(image);
    reader.mount_nested_binds();
    reader.settle_lifecycle();
    reader.draft
}

impl ServiceReader<'_> {
    fn key(&mut self, field: &KeyField<'_>) -> KeyResult {
        match field.key {
            // The loader applies the first three; `image` and `finish` read the others.
            "profiles" | "env_file" | "label_file" | "image" | "build" | "x-prism" => {}
            "attach" => self
                .report
                .no_effect(field, "`stack up` does not attach to services"),
            "develop" => self.report.no_effect(field, "Prism does not watch files"),
            "pull_policy" => self.pull_policy(field)?,
            "platform" => self.platform(field)?,
            "environment" => self.each(field.entries(), Self::variable),
            "labels" => self.each(field.entries(), Self::label),
            "ulimits" => self.each(field.entries(), Self::ulimit),
            "logging" => self.logging(field)?,
            "restart" => self.restart(field)?,
            "healthcheck" => self.healthcheck(field)?,
            "depends_on" => self.each(field.entries(), Self::dependency),
            "networks" => self.each(field.entries(), Self::network),
            "network_mode" => self.network_mode(field)?,
            "container_name" | "hostname" => self.own_name(field)?,
            "links" => self.each_item(field, Self::link),
            "extra_hosts" => self.each_item(field, Self::extra_host),
            "dns" => self.each_item(field, Self::dns_server),
            "dns_search" => self.each_item(field, Self::container_key),
            // Every port is already open to the service's networks, as in Compose.
            "expose" => {}
            "ports" => self.each_item(field, Self::port),
            "volumes" => self.each_item(field, Self::mount),
            "tmpfs" => self.each_item(field, Self::short_tmpfs),
            "secrets" | "configs" => self.each_item(field, Self::mounted_file),
            "deploy" => self.each(field.settings(), Self::deploy_key),
            "scale" => self.replicas(field)?,
            "cpus" | "mem_limit" | "pids_limit" => self.limit(field)?,
            "mem_reservation" => self.reservation(field)?,
            "gpus" => self.each_item(field, Self::gpu),
            "cap_add" | "cap_drop" => self.each_item(field, Self::capability),
            "security_opt" => self.each_item(field, Self::security_option),
            "devices" => self.each_item(field, Self::device),
            "sysctls" => self.each(field.entries(), Self::sysctl),
            "privileged" | "pid" | "ipc" | "group_add" | "cpu_shares" => self.host_key(field)?,
            "blkio_config" => tuning::check_block_io(field, self.report),
            key => match tuning::ignored_because(key) {
                Some(reason) => self.report.no_effect(field, reason),
                None => self.container_key(field)?,
            },
        }
        Ok(())
    }

    fn each(
        &mut self,
        fields: Vec<KeyField<'_>>,
        mut read: impl FnMut(&mut Self, &KeyField<'_>) -> KeyResult,
    ) {
        for field in &fields {
            let result = read(self, field);
            self.report.record(result);
        }
    }

    fn each_item(
        &mut self,
        list: &KeyField<'_>,
        read: impl FnMut(&mut Self, &KeyField<'_>) -> KeyResult,
    ) {
        let (count, limit) = (list.node.items().len(), limits::ATTACHED_MAX);
        match count > limit {
            true => self
                .report
                .refuse(list, format!("{count} entries; the limit is {limit}")),
            false => self.each(list.items(), read),
        }
    }

    /// Applies an edit after trying it on an empty service. The trial attributes a validation
    /// error, or a need for Docker or for privileges, to this one key.
    fn set<T>(&mut self, field: &KeyField<'_>, edit: impl Fn(&mut ServiceDraft) -> T) -> KeyResult {
        let mut trial = ServiceDraft::new(self.stack.options, self.service.key);
        edit(&mut trial);
        let docker = &trial.docker;
        let is_portable =
            is_default(&docker.host) && !docker.privileged && docker.cpu_shares.is_none();
        let on_docker = trial.workload(StackEngine::Docker);
        let on_prism = trial.workload(StackEngine::Prism);
        if !is_portable || on_prism.instance.needs_privilege() || on_prism.validate().is_err() {
            on_docker
                .validate()
                .map_err(|error| field.note(error.message))?;
            self.report.need_docker(field);
        }
        if on_docker.instance.needs_privilege() {
            self.report.need(
                field,
                StackPermission::Privileged,
                "gives the service control over its node",
            );
        }
        edit(&mut self.draft);
        Ok(())
    }

    fn set_value<T: Clone>(
        &mut self,
        field: &KeyField<'_>,
        value: T,
        slot: fn(&mut ServiceDraft) -> &mut T,
    ) -> KeyResult {
        self.set(field, |draft| slot(draft).clone_from(&value))
    }

    fn push<T: Clone>(
        &mut self,
        field: &KeyField<'_>,
        value: T,
        list: fn(&mut ServiceDraft) -> &mut Vec<T>,
    ) -> KeyResult {
        self.set(field, |draft| list(draft).push(value.clone()))
    }
}
