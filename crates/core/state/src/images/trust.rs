//! Decides whose work an image's name applies to. Prism cannot tell `postgres` from `myapp`, so a
//! name that a submitter assigned must not select the image of anybody else.

use prism_types::{Name, Noun, Reason, Rejection, ResolvedImage, TokenId, Verb, built_image_name};

use crate::{OwnerRecord, Role, State};

impl State {
    /// Whether `builder` could also replace an image for others by loading one.
    pub(super) fn manages_images(&self, builder: &OwnerRecord, namespace: &Name) -> bool {
        self.token(builder.token).is_some_and(|token| {
            token.role >= Role::Operator
                && token.scope.allows(Noun::Images, Verb::Create)
                && token.scope.allows_namespace(namespace)
        })
    }

    /// Like [`Self::resolve_built_image`], for work that the token `caller` submits.
    ///
    /// # Errors
    /// Also fails for a name that another submitter assigned. A pinned reference is always allowed.
    pub fn resolve_built_image_for(
        &self,
        namespace: &Name,
        text: &str,
        caller: Option<TokenId>,
    ) -> Result<Option<ResolvedImage>, Rejection> {
        let user = caller.and_then(|id| self.token(id)?.user);
        let is_caller =
            |it: &OwnerRecord| Some(it.token) == caller || (user.is_some() && it.user == user);
        if let Ok(name) = built_image_name(text)
            && let Some(record) = self.built_image(namespace, text)
            && let Some(builder) = record.private_names.get(&name)
            && !is_caller(builder)
        {
            let message = format!(
                "{text} names an image that {} built, and only an operator's names are shared; if you trust that image, use {}, or else remove it with `prismctl image rm {text}`",
                builder.display_name(),
                record.image.reference(&name)
            );
            return Err(Rejection::new(Reason::Invalid, message));
        }
        self.resolve_built_image(namespace, text)
    }
}
