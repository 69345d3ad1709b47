//! Whether a node can run a thing at all, room left aside. The scheduler filters by it and `decide` checks it again.

use std::collections::BTreeSet;

use prism_spec::{Attachments, ImageRef, IsolationSpec, JobSpec};

use prism_types::offer;

use crate::NodeRecord;

/// Why `node` can never run a task of a job, for people; `None` if it can.
pub fn misfit(node: &NodeRecord, spec: &JobSpec) -> Option<String> {
    if !spec.volumes.is_empty() && !node.allow_plain {
        return Some(NO_FOLDERS.to_owned());
    }
    if spec.has_gpus()
        && let Some(piece) = node.labels.get(offer::GPU_PIECE)
        && piece.parse().is_ok_and(|piece| spec.resources.gpu > piece)
    {
        return Some(format!(
            "has {piece} gpu free in one piece: sandboxes hold shares, or another `prismctl run` or prismd of its account has them"
        ));
    }
    lacks(node, &spec.image, spec.isolation).or_else(|| lacks_attached(node, &spec.attached))
}

const NO_FOLDERS: &str = "does not allow tasks to see its folders (`volumes`); it does when it is started with --allow-plain, and offers one by name with --volume NAME=DIR";

/// Which of these volumes and devices `node` does not give, for people.
pub fn lacks_attached(node: &NodeRecord, attached: &Attachments) -> Option<String> {
    if !attached.paths.is_empty() && !node.allow_plain {
        return Some(NO_FOLDERS.to_owned());
    }
    for volume in &attached.volumes {
        let name = &volume.name;
        match node.labels.get(
            &volume
                .managed
                .as_deref()
                .map_or_else(|| offer::volume(name), offer::managed),
        ) {
            None if volume.managed.is_some() => {
                return Some(format!(
                    "lacks the managed volume {name} (prismctl volume ls names its node; if none, submit anew)"
                ));
            }
            None => {
                return Some(format!(
                    "lacks the volume {name} (`volumes`: prismctl volume ls lists them, prismd --volume {name}=DIR offers one, prismctl volume create makes one)"
                ));
            }
            Some(way) if way == "ro" && volume.read_only == Some(false) => {
                return Some(format!(
                    "does not allow writing to the volume {name} (`volumes`)"
                ));
            }
            Some(_) => {}
        }
    }
    let name = attached
        .devices
        .iter()
        .find(|name| !node.labels.contains_key(&offer::device(name)))?;
    Some(format!(
        "lacks the device {name} (`devices`: prismd --device {name}=/dev/FILE offers one)"
    ))
}

/// Why `node` can never run something of this image and isolation, for people; `None` if it can.
pub fn lacks(node: &NodeRecord, image: &ImageRef, isolation: IsolationSpec) -> Option<String> {
    match isolation {
        IsolationSpec::None if !node.allow_plain => {
            return Some("does not allow plain processes (prismd --allow-plain)".to_owned());
        }
        IsolationSpec::Sandbox if !node.facts.isolation => {
            return Some(
                "can make no sandbox (`prismctl doctor` there says why; if it is a container: docker run --security-opt seccomp=unconfined --security-opt apparmor=unconfined; \
                 with --allow-plain it runs job files that say `isolation: none`)"
                    .to_owned(),
            );
        }
        _ => {}
    }
    match image {
        ImageRef::Named(name)
            if image.digest().is_none() && !has_image(&node.facts.images, name) =>
        {
            Some(match name.contains('/') {
                true => format!(
                    "lacks the image {name} (no registry gave it at the submission: load it, or submit anew)"
                ),
                false => format!("lacks the image {name}"),
            })
        }
        _ => None,
    }
}

/// Whether an image is there by this name, or by its whole name: nodes tell the tag too, which is `latest` unless said.
pub fn has_image(images: &BTreeSet<String>, name: &str) -> bool {
    let short = name.strip_prefix("docker.io/").unwrap_or(name);
    let short = short.strip_prefix("library/").unwrap_or(short);
    let by_digest = |at| images.iter().any(|own| own.ends_with(&name[at..]));
    name.find('@').is_some_and(by_digest)
        || images.contains(name)
        || images.contains(short)
        || images.contains(&format!("{short}:latest"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_is_found_by_the_names_that_people_give_it() {
        let images = ["debian:latest".to_owned(), "python:3".to_owned()].into();
        for (name, there) in [
            ("debian", true),
            ("debian:latest", true),
            ("docker.io/library/debian", true),
            ("python:3", true),
            ("python", false),
            ("debian:13", false),
        ] {
            assert_eq!(has_image(&images, name), there, "{name}");
        }
    }
}
