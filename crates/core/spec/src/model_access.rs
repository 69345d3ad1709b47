//! Finds the model servers that a program could call without the meter. A server that needs a key
//! is safe, because only the meter has the key.

use prism_types::model::ModelApi;
use prism_types::{Destination, EgressRule};

use crate::{Attachments, ModelSpecError};

fn allows_unlisted_hosts(rule: &EgressRule) -> bool {
    match &rule.to {
        Destination::Internet => true,
        Destination::Name(name) => name.starts_with('*'),
        Destination::Range(_) => false,
    }
}

fn workload_name(grant: &str) -> &str {
    grant.split_once('.').map_or(grant, |(name, _)| name)
}

impl Attachments {
    /// The workloads that serve its model APIs, as entries of `services`. Only its meter is granted them.
    pub fn model_services(&self) -> impl Iterator<Item = String> {
        self.model_apis.iter().filter_map(ModelApi::service)
    }

    /// Whether the program or its meter connects to a workload.
    pub fn uses_services(&self) -> bool {
        !self.services.is_empty() || self.model_services().next().is_some()
    }

    /// Checks that a limit on cost or tokens can hold. `is_published` reports whether one of
    /// [`Self::model_services`] has published ports or routes.
    ///
    /// # Errors
    /// Fails if the program can also reach the server of an API that has no key.
    pub fn check_meter_is_unavoidable(
        &self,
        is_workload: bool,
        is_published: &dyn Fn(&str) -> bool,
    ) -> Result<(), ModelSpecError> {
        let apis = self.model_apis.iter();
        for api in apis.filter(|api| self.model_key(api.provider).is_none()) {
            let path = match api.service() {
                Some(_) if is_workload => Some("the network that workloads share".to_owned()),
                Some(service) if self.grants(&service) => Some("`services`".to_owned()),
                Some(service) => (!self.network.is_empty() && is_published(&service))
                    .then(|| "`network` and the server's published ports or routes".to_owned()),
                None => self.open_rule(api).map(|rule| format!("`{rule}`")),
            };
            if let Some(path) = path {
                let (provider, server) = (api.provider, api.origin().authority());
                return Err(ModelSpecError::in_apis(format!(
                    "a limit on cost or tokens cannot hold, because {server} has no key and the program can also reach it through {path}; give the server a key, and write the API as {provider}=URL,secret=NAME"
                )));
            }
        }
        Ok(())
    }

    /// Ignores namespaces, because a grant may or may not name the work's own.
    fn grants(&self, service: &str) -> bool {
        let mut grants = self.services.iter();
        grants.any(|it| it == "*" || workload_name(it) == workload_name(service))
    }

    /// A rule that may lead to a public server under a name or address that the relay cannot know.
    fn open_rule(&self, api: &ModelApi) -> Option<EgressRule> {
        let of_secrets = self.secrets.iter().filter_map(crate::SecretUse::host_rule);
        let mut rules = self.network.iter().cloned().chain(of_secrets);
        let port = api.origin().port;
        rules
            .find(|rule| allows_unlisted_hosts(rule) && rule.has_port(port))
            .filter(|_| !api.is_private())
    }
}
