//! Finds a node that sees the client's directory and can run the services that mount it.

use std::collections::BTreeMap;
use std::iter::once;

use prism_api::ClientDirectory;
use prism_protocol::{BindCall, PathStatus};
use prism_spec::{HostDirectory, HostSource, NamedVolume, StackEngine, StackSpec};
use prism_stack::{SourceTree, TranslateOptions, source_label};
use prism_state::{State, unmet_constraint};
use prism_types::NodeId;

use super::{BindContext, NODE_FORMAT, path_statuses};
use crate::api_instances::stacks::load;
use crate::handler::api_error::ApiResult;

/// Nodes with the client's host name come first, so a large cluster needs no more calls.
const CANDIDATES_MAX: usize = 16;

/// The sources that are the same file for the client and a node.
pub(super) type SharedSources = BTreeMap<String, (HostSource, PathStatus)>;

impl BindContext<'_> {
    /// The inner error is the reason for copying instead.
    pub(super) async fn find_directory(
        &self,
        options: &TranslateOptions,
    ) -> ApiResult<Result<HostDirectory, String>> {
        let Some(local) = &self.task.body.directory else {
            return Ok(Err("the files come from Git or the API".to_owned()));
        };
        if !self.task.host_access {
            return Ok(Err("the token lacks --allow-plain".to_owned()));
        }
        let (nodes, mut calls) = (self.candidates(local).await, Vec::new());
        for (_, node) in &nodes {
            calls.push(self.shared_sources(*node, local));
        }
        let answers = futures::future::join_all(calls).await;
        let mut reason = "no schedulable node with --allow-plain sees this directory".to_owned();
        for ((has_other_name, node), answer) in nodes.into_iter().zip(answers) {
            let shared = match answer {
                Ok(Some(shared)) => shared,
                // The choice is permanent, so a slow answer from the likely node must not decide it.
                Err(error) if !has_other_name => return Err(error),
                Ok(None) | Err(_) => continue,
            };
            let sources = shared
                .iter()
                .map(|(name, it)| (name.clone(), it.0.clone()))
                .collect();
            let host = HostDirectory {
                node,
                path: local.path.clone(),
                sources,
            };
            match self.obstacle(&host, &shared, options).await? {
                Some(obstacle) => reason = obstacle,
                None => return Ok(Ok(host)),
            }
        }
        Ok(Err(reason))
    }

    /// The nodes to ask, each with whether its host name differs from the client's.
    async fn candidates(&self, local: &ClientDirectory) -> Vec<(bool, NodeId)> {
        let control = &self.task.app.control;
        let mut nodes = Vec::new();
        for node in control.data_nodes().await {
            let live = control.readings(node.id);
            nodes.push((
                live.is_none_or(|it| it.facts.hostname != local.hostname),
                node.id,
            ));
        }
        let suits = |s: &State, id: NodeId| {
            s.node(id).is_some_and(|it| {
                it.is_schedulable()
                    && it.record().allow_plain
                    && it.record().facts.data_format >= NODE_FORMAT
            })
        };
        control.read(|s| nodes.retain(|it| suits(s, it.1))).await;
        nodes.sort_by_key(|it| it.0);
        nodes.truncate(CANDIDATES_MAX);
        nodes
    }

    /// `None` if the node does not see the client's directory.
    pub(super) async fn shared_sources(
        &self,
        node: NodeId,
        local: &ClientDirectory,
    ) -> ApiResult<Option<SharedSources>> {
        let paths = Vec::from_iter(
            once(local.path.clone()).chain(local.binds.iter().map(|it| it.anchor.clone())),
        );
        let mut found = path_statuses(&self.task.app, node, BindCall::Inspect, paths).await?;
        if found.remove(0).identity.as_ref() != Some(&local.identity) {
            return Ok(None);
        }
        let mut shared = SharedSources::new();
        for (bind, status) in local.binds.iter().zip(found) {
            if let Some(input) = self.binds.get(&bind.source)
                && status.identity.as_ref() == Some(&bind.identity)
            {
                let source = HostSource {
                    path: bind.path.clone(),
                    written: input.writable,
                    version: bind.version.clone(),
                    inode: None,
                };
                shared.insert(bind.source.clone(), (source, status));
            }
        }
        Ok(Some(shared))
    }

    /// Why the stack cannot use a directory that its node sees.
    async fn obstacle(
        &self,
        host: &HostDirectory,
        shared: &SharedSources,
        options: &TranslateOptions,
    ) -> ApiResult<Option<String>> {
        // Nothing has been uploaded or built yet.
        let (mut trial, inputs) = (options.clone(), prism_stack::inputs(self.project));
        for source in prism_stack::config_files(self.project) {
            let tree = SourceTree {
                digest: "0".repeat(64),
                file: Some("config".to_owned()),
            };
            trial.trees.insert(source, tree);
        }
        for build in inputs.builds {
            trial
                .built_images
                .insert(build.service, "unbuilt".to_owned());
        }
        if let Some(source) = self.binds.keys().find(|it| !shared.contains_key(*it)) {
            return Ok(Some(format!(
                "the node does not see {}",
                source_label(source)
            )));
        }
        trial.host_binds.sources.clone_from(&host.sources);
        let engine = load::translate(self.task, self.project, &trial)?
            .spec
            .engine;
        for (name, (source, status)) in shared {
            let name = source_label(name);
            if !status.writable && (source.written || !status.readable) {
                return Ok(Some(format!("the node's account lacks access to {name}")));
            }
            if status.unmapped && engine == StackEngine::Prism {
                return Ok(Some(format!(
                    "the file system or owner of {name} does not allow an ID-mapped mount"
                )));
            }
        }
        trial.host_binds.node = Some(host.node);
        let fits = match prism_stack::translate(self.project, &trial) {
            Ok(pinned) => {
                self.task
                    .app
                    .control
                    .read(|s| fits(s, host.node, &pinned.spec))
                    .await
            }
            Err(_) => false,
        };
        Ok((!fits)
            .then(|| "the services need other nodes than the one with this directory".to_owned()))
    }
}

/// Whether the node suits the constraints, engine and volumes of the services that are pinned to it.
fn fits(state: &State, id: NodeId, stack: &StackSpec) -> bool {
    let Some(node) = state.node(id).map(|node| node.record()) else {
        return false;
    };
    let is_elsewhere = |volume: &NamedVolume| {
        let key = NamedVolume::key(&stack.namespace, &volume.name, None);
        crate::api_data::volumes::find(state, &key).is_some_and(|found| found.0 != id)
    };
    stack.services.iter().all(|service| {
        let (spec, policy) = (&service.workload.instance, &service.workload.policy);
        let mut constraints = spec.attached.placement.constraints.iter();
        if !constraints
            .any(|it| it.key == "node.id" && !it.negated && it.values == [id.to_string()])
        {
            return true;
        }
        let current = policy
            .colocate
            .as_ref()
            .and_then(|group| state.colocation_node(&stack.namespace, group));
        unmet_constraint(node, &spec.attached).is_none()
            && current.is_none_or(|current| current == id)
            && (stack.engine == StackEngine::Prism
                || node.offers.kinds.contains(spec.required_kind()))
            && !spec.attached.volumes.iter().any(is_elsewhere)
    })
}
