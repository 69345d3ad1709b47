//! An OpenID Connect client.
