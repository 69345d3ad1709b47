//! Translates each service, then makes the decisions that concern the whole stack.

use std::collections::{BTreeMap, BTreeSet};

use prism_compose::ComposeProject;
use prism_spec::{StackEngine, StackService, StackSource, StackSpec, WorkloadSpec};
use prism_types::Right;

use crate::binds::BindLayout;
use crate::field::{KeyField, KeyResult};
use crate::report::StackReport;
use crate::{
    KeyRefusal, PullPolicy, ServiceKeys, StackPermission, TranslateOptions, Translation,
    definitions, origins, placement, service,
};

/// A stack is applied in one commit.
const SERVICES_MAX: usize = 256;

pub(crate) struct StackContext<'a> {
    pub project: &'a ComposeProject,
    pub options: &'a TranslateOptions,
    pub binds: BindLayout,
}

impl<'a> StackContext<'a> {
    /// The top-level definition that `user` refers to.
    pub fn definition(
        &self,
        section: &str,
        key: &str,
        user: &KeyField<'_>,
    ) -> KeyResult<KeyField<'a>> {
        let found = KeyField::root(&self.project.root)
            .get(section)
            .and_then(|all| all.get(key));
        found.ok_or_else(|| {
            user.note(format!(
                "{key} is not defined under the top-level `{section}`"
            ))
        })
    }

    /// A definition's namespace-wide name. The default starts with the stack's name, however the
    /// project's name was spelled.
    pub fn resource_name(&self, definition: &KeyField<'_>) -> String {
        let default = format!("{}_{}", self.project.name, definition.key);
        match definition.node.str_of("name") {
            Some(name) if name != default || definition.flag("external") => name.to_owned(),
            _ => format!("{}_{}", self.options.name, definition.key),
        }
    }
}

pub(crate) struct TranslatedService<'a> {
    pub field: KeyField<'a>,
    pub workload: WorkloadSpec,
    pub pull_policy: PullPolicy,
}

impl<'a> TranslatedService<'a> {
    /// A key of the service, or the service itself if the key is absent.
    pub fn field_for(&self, key: &str) -> KeyField<'a> {
        self.field.get(key).unwrap_or_else(|| self.field.clone())
    }

    /// Refuses the key that sets the workload's top-level `field`.
    pub fn refuse(&self, field: &str, reason: &str, report: &mut StackReport) {
        match origins::sources(&self.field, field).first() {
            Some(key) => report.refuse(key, reason),
            None if field.is_empty() => report.refuse(&self.field, reason),
            None => report.refuse(&self.field, format!("{field}: {reason}")),
        }
    }
}

/// Translates the enabled services. The caller sets the spec's `source` and `revision_id`.
///
/// # Errors
/// Returns every key that Prism cannot honour, ordered by file and line.
pub fn translate(
    project: &ComposeProject,
    options: &TranslateOptions,
) -> Result<Translation, Vec<KeyRefusal>> {
    let root = KeyField::root(&project.root);
    let fields = service_fields(&root).map_err(|refusal| vec![refusal])?;
    let stack = StackContext {
        project,
        options,
        binds: BindLayout::new(project, options),
    };
    let mut report = StackReport::default();
    definitions::check(&root, &mut report);
    let drafts: Vec<_> = fields
        .iter()
        .map(|field| service::read(&stack, field, &mut report))
        .collect();
    let engine = choose_engine(&root, options, &mut report);
    let mut services: Vec<_> = drafts
        .into_iter()
        .zip(fields)
        .map(|(draft, field)| service::finish(draft, field, engine, options, &mut report))
        .collect();
    let single_node = is_single_node(&root, &mut report);
    placement::colocate(&options.name, single_node, &mut services, &mut report);
    if let Some(node) = options.host_binds.node {
        placement::pin_to_directory(node, &mut services, &mut report);
    }
    check_conflicts(&services, &mut report);
    if !report.refusals.is_empty() {
        return Err(origins::name_users(project, report.refusals));
    }
    let keys = |field: &KeyField<'_>| (field.key.to_owned(), ServiceKeys::new(field, &report));
    let service_keys = services.iter().map(|it| keys(&it.field)).collect();
    Ok(Translation {
        service_keys,
        pull_policies: services
            .iter()
            .map(|service| (service.field.key.to_owned(), service.pull_policy))
            .collect(),
        spec: StackSpec {
            name: options.name.clone(),
            namespace: options.namespace.clone(),
            engine,
            services: services
                .into_iter()
                .map(|service| StackService {
                    name: service.field.key.to_owned(),
                    workload: service.workload,
                })
                .collect(),
            inactive: project.disabled_services.keys().cloned().collect(),
            partial: false,
            source: StackSource::Files,
            revision_id: None,
            secrets: report.secrets.keys().cloned().collect(),
            files: prism_spec::StackFiles::default(),
        },
        secrets: report.secrets,
        volumes: report.volumes,
        docker_reasons: report.docker_reasons.into_iter().collect(),
        permissions: report.permissions.into_iter().collect(),
        warnings: report.warnings.into_iter().collect(),
    })
}

fn service_fields<'a>(root: &KeyField<'a>) -> KeyResult<Vec<KeyField<'a>>> {
    let section = root.need("services")?;
    let fields = section.entries();
    match fields.len() {
        0 => Err(section.note("no service is enabled; define one, or select a profile")),
        1..=SERVICES_MAX => Ok(fields),
        count => Err(section.note(format!("{count} services; the limit is {SERVICES_MAX}"))),
    }
}

fn choose_engine(
    root: &KeyField<'_>,
    options: &TranslateOptions,
    report: &mut StackReport,
) -> StackEngine {
    let mut requested = options.engine;
    if let Some(field) = root.get("x-prism").and_then(|table| table.get("engine")) {
        let engines = [StackEngine::Prism, StackEngine::Docker];
        let stated = report.record(field.convert("prism or docker", |text| {
            engines.into_iter().find(|engine| engine.as_str() == text)
        }));
        requested = requested.or(stated);
        if options.engine.is_none() && stated == Some(StackEngine::Docker) {
            report.need(
                &field,
                StackPermission::Token(Right::Docker),
                "selects the Docker engine",
            );
        }
    }
    if options.engine == Some(StackEngine::Docker)
        && let Some(field) = root.get("services")
    {
        report.need(
            &field,
            StackPermission::Token(Right::Docker),
            "the request selects the Docker engine",
        );
    }
    if requested == Some(StackEngine::Prism) {
        for mut reason in report.docker_reasons.iter().cloned() {
            reason
                .message
                .push_str(", but the engine is set to prism; remove the key or change the engine");
            report.refusals.insert(reason);
        }
    }
    // An unchanged file must not change the engine, which would discard the containers' own files.
    if requested.is_none()
        && report.docker_reasons.is_empty()
        && options.previous_engine == Some(StackEngine::Docker)
    {
        report.stay_on_docker();
    }
    let engine = match report.docker_reasons.is_empty() {
        true => requested.unwrap_or_default(),
        false => StackEngine::Docker,
    };
    if engine == StackEngine::Prism {
        // Only capabilities that are harmless in a user namespace can remain here.
        report
            .permissions
            .retain(|need| need.permission != StackPermission::Privileged);
    }
    engine
}

fn is_single_node(root: &KeyField<'_>, report: &mut StackReport) -> bool {
    let Some(table) = root.get("x-prism") else {
        return true;
    };
    if table.node.as_map().is_none() {
        report.refuse(&table, "expected a mapping with `engine` or `placement`");
    }
    for field in table.settings() {
        match (field.key, field.node.as_str()) {
            ("engine", _) | ("placement", Some("single-node" | "any")) => {}
            ("placement", _) => report.refuse(&field, "expected single-node or any"),
            _ => report.refuse(&field, "unknown key; expected `engine` or `placement`"),
        }
    }
    table.node.str_of("placement") != Some("any")
}

fn check_conflicts(services: &[TranslatedService<'_>], report: &mut StackReport) {
    let mut names = BTreeSet::new();
    let mut ports: BTreeMap<u16, Vec<_>> = BTreeMap::new();
    for service in services {
        let WorkloadSpec { name, policy, .. } = &service.workload;
        if !names.insert(name) {
            report.refuse(
                &service.field,
                format!("another service also has the workload name {name}; rename one"),
            );
        }
        for port in policy
            .publish
            .iter()
            .filter(|port| port.outside.port() != 0)
        {
            let users = ports.entry(port.outside.port()).or_default();
            match users.iter().find(|(other, _)| port.conflicts_with(other)) {
                Some((_, owner)) => report.refuse(
                    &service.field_for("ports"),
                    format!(
                        "service {owner} also publishes {}; change one",
                        port.outside
                    ),
                ),
                None => users.push((*port, service.field.key)),
            }
        }
    }
}
