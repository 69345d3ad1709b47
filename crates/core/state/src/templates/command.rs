//! Commands on templates.

use prism_types::Rejection;

use super::decide;
use crate::access::audit::{AuditSubject, namespace_subject};
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::{Reply, State};

/// A command on templates.
#[derive(Clone, Debug)]
pub enum TemplateCommand {
    /// Writes a sandbox template. Its `version` must be the current one, or 0 for a new template.
    Set(Box<crate::TemplateRecord>),
    /// Removes the template with this namespace, name and, if given, version.
    Remove(prism_types::Name, prism_types::Name, Option<u64>),
}

impl AreaCommand for TemplateCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        match self {
            Self::Set(new) => decide::set(d, new),
            Self::Remove(namespace, name, version) => decide::remove(d, namespace, name, *version),
        }
    }

    fn audit_subject(&self, _: &State) -> AuditSubject {
        match self {
            Self::Remove(name, ..) => namespace_subject(name),
            Self::Set(new) => namespace_subject(&new.namespace),
        }
    }
}
