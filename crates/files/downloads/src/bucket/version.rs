//! Identifies the current content of an object or a directory without downloading it.

use std::collections::BTreeSet;
use std::io;

use prism_http as http;
use prism_spec::limits::TREE_FILES_MAX;
use prism_types::Digest;

use super::Bucket;
use crate::error::invalid;

impl Bucket {
    /// Returns a digest that changes with every write to the object. A trailing slash selects all
    /// objects with that prefix.
    ///
    /// # Errors
    /// If a request fails, there are too many objects, or the bucket reports no entity tag.
    pub fn version(&self, key: &str) -> io::Result<Digest> {
        let untagged = || invalid("the bucket reports no entity tags");
        let Some(directory) = key.strip_suffix('/') else {
            // Dropping the response abandons its body.
            let response = self.retrying(|| self.open_object(key, None))?;
            let tag = http::header(&response, "etag").ok_or_else(untagged)?;
            let modified = http::header(&response, "last-modified");
            return Ok(Digest::of(&serde_json::to_vec(&(tag, modified))?));
        };
        let mut objects = BTreeSet::new();
        self.list(directory, |object| {
            let tag = object.etag.ok_or_else(untagged)?;
            objects.insert((object.name, tag, object.modified));
            match objects.len() <= TREE_FILES_MAX {
                true => Ok(()),
                false => Err(invalid("too many objects have this prefix")),
            }
        })?;
        Ok(Digest::of(&serde_json::to_vec(&objects)?))
    }
}
