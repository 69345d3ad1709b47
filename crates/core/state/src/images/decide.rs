//! Names, removes and collects built images.

use std::collections::{BTreeMap, BTreeSet};

use prism_types::{Millis, Name, NodeId, Reason, Rejection, built_image_name};

use crate::decide::draft::ChangeBuilder;
use crate::{ImageChange, ImagePublication, ImageRecord, OwnerRecord, State, Visibility};

/// Names and unnamed images in one namespace.
const IMAGES_MAX: usize = 5_000;
/// Gives a build's client time to use an image whose name a concurrent build has taken.
const UNNAMED_RETENTION: Millis = Millis(3_600_000);

/// Returns whether the image got the name. Changes nothing if it fails.
pub(crate) fn publish(
    d: &mut ChangeBuilder<'_>,
    new: &ImagePublication,
    builder: Option<&OwnerRecord>,
) -> Result<bool, Rejection> {
    let (state, namespace) = (d.state, &new.namespace);
    state.require_format_4("built images")?;
    state.find_namespace(namespace.as_str(), &Visibility::everything())?;
    let name = built_image_name(&new.name).map_err(|why| Rejection::new(Reason::Invalid, why))?;
    let same = state
        .images
        .get(&(namespace.clone(), new.image.digest.clone()));
    let named = state
        .images_in(namespace)
        .find(|it| it.names.contains_key(&name));
    if same.is_none() || named.is_none() {
        check_limit(state, namespace)?;
    }
    state.check_image_quota(namespace, &new.image)?;
    let kept_until = d.now.after(UNNAMED_RETENTION);
    let mut record = ImageRecord {
        namespace: namespace.clone(),
        image: new.image.clone(),
        built_as: name.clone(),
        names: same.map(|it| it.names.clone()).unwrap_or_default(),
        private_names: same.map(|it| it.private_names.clone()).unwrap_or_default(),
        holders: same.map_or_else(|| new.holders.clone(), |it| &it.holders | &new.holders),
        created: same.map_or(d.now, |it| it.created),
        kept_until,
    };
    if new.assigns_name && named.is_none_or(|it| it.names[&name] <= new.sequence) {
        if let Some(mut old) = named
            .filter(|it| it.image.digest != new.image.digest)
            .cloned()
        {
            old.names.remove(&name);
            old.private_names.remove(&name);
            old.kept_until = kept_until;
            d.push(ImageChange::Put(Box::new(old)));
        }
        // Rebuilding the very image that an operator named leaves the name shared.
        let is_shared =
            record.names.contains_key(&name) && !record.private_names.contains_key(&name);
        match builder.filter(|it| !is_shared && !state.manages_images(it, namespace)) {
            Some(builder) => record.private_names.insert(name.clone(), builder.clone()),
            None => record.private_names.remove(&name),
        };
        record.names.insert(name.clone(), new.sequence);
    }
    let has_name = record.names.contains_key(&name);
    d.push(ImageChange::Put(Box::new(record)));
    Ok(has_name)
}

fn check_limit(state: &State, namespace: &Name) -> Result<(), Rejection> {
    let count: usize = state
        .images_in(namespace)
        .map(|it| it.names.len().max(1))
        .sum();
    if count < IMAGES_MAX {
        return Ok(());
    }
    let message = format!(
        "namespace {namespace} has reached the limit of {IMAGES_MAX} built images; remove some with `prismctl image rm`"
    );
    Err(Rejection::new(Reason::Invalid, message))
}

pub(super) fn remove(
    d: &mut ChangeBuilder<'_>,
    namespace: &Name,
    text: &str,
) -> Result<(), Rejection> {
    let mut record = d.state.find_built_image(namespace, text)?.clone();
    match built_image_name(text) {
        Ok(name) => _ = record.names.remove(&name),
        Err(_) => record.names.clear(),
    }
    record
        .private_names
        .retain(|name, _| record.names.contains_key(name));
    if record.names.is_empty()
        && let Some(user) = d.state.image_user(&record)
    {
        return Err(Rejection::new(
            Reason::Conflict,
            format!("the image is in use by {user}"),
        ));
    }
    record.kept_until = d.now;
    d.push(ImageChange::Put(Box::new(record)));
    Ok(())
}

pub(super) fn report_copies(
    d: &mut ChangeBuilder<'_>,
    namespace: &Name,
    digest: &str,
    copies: &BTreeMap<NodeId, bool>,
) {
    let state = d.state;
    let Some(old) = state.images.get(&(namespace.clone(), digest.to_owned())) else {
        return;
    };
    let mut record = old.clone();
    record.holders.extend(copies.keys().copied());
    record
        .holders
        .retain(|id| copies.get(id) != Some(&false) && state.node(*id).is_some());
    if record.holders != old.holders {
        d.push(ImageChange::Put(Box::new(record)));
    }
}

pub(super) fn collect(d: &mut ChangeBuilder<'_>, namespace: &Name, digests: &BTreeSet<String>) {
    let state = d.state;
    for record in state.expired_images(d.now) {
        if record.namespace == *namespace && digests.contains(&record.image.digest) {
            d.push(ImageChange::Removed(
                namespace.clone(),
                record.image.digest.clone(),
            ));
        }
    }
}
