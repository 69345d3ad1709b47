//! Commands on built images.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{BuiltImage, Name, NodeId, Rejection};

use super::decide;
use crate::access::audit::{AuditSubject, namespace_subject};
use crate::area::AreaCommand;
use crate::decide::draft::ChangeBuilder;
use crate::{Reply, State};

/// The result of a build, ready to get its name.
#[derive(Clone, Debug)]
pub struct ImagePublication {
    /// Owning namespace.
    pub namespace: Name,
    /// `NAME[:TAG]`.
    pub name: String,
    /// If false, the image is recorded without taking the name.
    pub assigns_name: bool,
    /// Orders builds by their creation. A name never moves to a lower number.
    pub sequence: u64,
    /// The contents.
    pub image: BuiltImage,
    /// The nodes with a durable copy.
    pub holders: BTreeSet<NodeId>,
}

/// A command on built images. The first field is the namespace.
#[derive(Clone, Debug)]
pub enum ImageCommand {
    /// Records an image and moves its name to it.
    Publish(Box<ImagePublication>),
    /// Removes a name, or all names if the image is given by digest.
    Remove(Name, String),
    /// Records whether each of these nodes has the image with this digest.
    ReportCopies(Name, String, BTreeMap<NodeId, bool>),
    /// Deletes the images with these digests, if they are still expired.
    Collect(Name, BTreeSet<String>),
}

impl AreaCommand for ImageCommand {
    fn decide(&self, d: &mut ChangeBuilder<'_>) -> Result<Reply, Rejection> {
        match self {
            Self::Publish(new) => {
                let builder = d.actor.clone();
                decide::publish(d, new, builder.as_ref())?;
            }
            Self::Remove(namespace, text) => decide::remove(d, namespace, text)?,
            Self::ReportCopies(namespace, digest, copies) => {
                decide::report_copies(d, namespace, digest, copies)
            }
            Self::Collect(namespace, digests) => decide::collect(d, namespace, digests),
        }
        Ok(Reply::Ok)
    }

    fn audit_subject(&self, _: &State) -> AuditSubject {
        match self {
            Self::Publish(new) => namespace_subject(&new.namespace),
            Self::Remove(name, _) | Self::ReportCopies(name, ..) | Self::Collect(name, _) => {
                namespace_subject(name)
            }
        }
    }
}
