//! An identity provider with one user. It checks PKCE, rotates refresh tokens, and lists groups
//! only in userinfo. The authorization code is the login URL's query.

use std::collections::HashMap;
use std::sync::Arc;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use axum::http::{StatusCode, Uri};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use parking_lot::Mutex;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

const CALLBACK: &str = "http://127.0.0.1/ui/login/callback";

pub struct MockProvider {
    pub issuer: String,
    pub userinfo: Value,
    /// Replaces claims of the ID token.
    pub claims: Value,
    /// A path that fails, with its status and error code.
    pub failure: Option<(&'static str, u16, &'static str)>,
    pub failures_sent: usize,
    pub signing_key: EcdsaKeyPair,
    public_key: Vec<u8>,
    refreshes: usize,
}

pub fn new_key() -> EcdsaKeyPair {
    EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap()
}

fn form(text: &str) -> HashMap<String, String> {
    url::form_urlencoded::parse(text.as_bytes())
        .into_owned()
        .collect()
}

pub fn start_body() -> Value {
    json!({"redirect_uri": CALLBACK})
}

/// The callback after the user has followed `redirect` and logged in.
pub fn finish_body(redirect: &Value) -> Value {
    let (_, query) = redirect["url"].as_str().unwrap().split_once('?').unwrap();
    json!({"redirect_uri": CALLBACK, "secret": redirect["secret"], "state": form(query)["state"], "code": query})
}

impl MockProvider {
    pub async fn start(email: &str) -> Arc<Mutex<Self>> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let signing_key = new_key();
        let provider = Arc::new(Mutex::new(Self {
            issuer: format!("http://{}", listener.local_addr().unwrap()),
            userinfo: json!({"sub": "1", "email": email, "groups": ["lab"]}),
            claims: json!({}),
            failure: None,
            failures_sent: 0,
            public_key: signing_key.public_key().as_ref().to_vec(),
            signing_key,
            refreshes: 0,
        }));
        let shared = Arc::clone(&provider);
        let router = axum::Router::new().fallback(move |uri: Uri, body: String| {
            let (status, body) = shared.lock().respond(uri.path(), &body);
            std::future::ready((StatusCode::from_u16(status).unwrap(), axum::Json(body)))
        });
        tokio::spawn(axum::serve(listener, router).into_future());
        provider
    }

    pub fn settings(&self) -> Value {
        json!({"issuer": self.issuer, "client_id": "prism", "client_secret": "hunter2", "redirect_uris": [CALLBACK]})
    }

    fn respond(&mut self, path: &str, body: &str) -> (u16, Value) {
        if let Some((_, status, error)) = self.failure.filter(|it| it.0 == path) {
            self.failures_sent += 1;
            return (status, json!({"error": error}));
        }
        if path == "/token" {
            return self.token(&form(body));
        }
        let at = |path: &str| format!("{}/{path}", self.issuer);
        let (x, y) = self.public_key[1..].split_at(32);
        let body = match path {
            "/userinfo" => self.userinfo.clone(),
            "/keys" => {
                json!({"keys": [{"kty": "EC", "crv": "P-256", "x": BASE64.encode(x), "y": BASE64.encode(y)}]})
            }
            _ => json!({
                "issuer": self.issuer, "authorization_endpoint": at("auth"), "jwks_uri": at("keys"),
                "token_endpoint": at("token"), "userinfo_endpoint": at("userinfo"),
                "response_types_supported": ["code"], "subject_types_supported": ["public"],
                "id_token_signing_alg_values_supported": ["ES256"],
                "token_endpoint_auth_methods_supported": ["client_secret_post"],
            }),
        };
        (200, body)
    }

    fn token(&mut self, request: &HashMap<String, String>) -> (u16, Value) {
        assert_eq!(request["client_secret"], "hunter2");
        let mut claims =
            json!({"iss": self.issuer, "aud": "prism", "sub": "1", "iat": 1, "exp": u32::MAX});
        let is_valid = match request.get("code") {
            Some(code) => {
                let login = form(code);
                claims["nonce"] = login["nonce"].as_str().into();
                login["code_challenge"] == BASE64.encode(Sha256::digest(&request["code_verifier"]))
            }
            None => request["refresh_token"].parse() == Ok(self.refreshes),
        };
        if !is_valid {
            return (400, json!({"error": "invalid_grant"}));
        }
        for (name, value) in self.claims.as_object().unwrap() {
            claims[name] = value.clone();
        }
        let signed = [json!({"alg": "ES256"}), claims]
            .map(|part| BASE64.encode(part.to_string()))
            .join(".");
        let signature = self
            .signing_key
            .sign(&SystemRandom::new(), signed.as_bytes())
            .unwrap();
        self.refreshes += 1;
        let tokens = json!({
            "token_type": "Bearer", "access_token": "access",
            "refresh_token": self.refreshes.to_string(),
            "id_token": format!("{signed}.{}", BASE64.encode(signature)),
        });
        (200, tokens)
    }
}
