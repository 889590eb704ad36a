//! Lets local pages and test users call a service in development, once it has a function with `allow`.

use std::time::UNIX_EPOCH;

use anyhow::{Context as _, anyhow};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use ring::rand::{SecureRandom as _, SystemRandom};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use rkv_client::Client;
use rkv_client::end_users::NewIssuer;
use rkv_client::tables::Schema;
use serde_json::{Value, json};

use crate::users::send;

const ORIGINS: [&str; 2] = ["http://localhost:*", "http://127.0.0.1:*"];

/// The name of the issuer, and the audience of its tokens.
const NAME: &str = "dev";
const ISSUER: &str = "urn:rkv:dev";

const TOKEN_DAYS: u64 = 7;

/// The access to the temporary node.
pub(super) struct Access {
    /// A client for the machine. It logs in as root once the node asks for credentials.
    pub(super) client: Client,
    pub(super) machine: String,
    addr: String,
    password: String,
    /// Root's token for other shells, once the service is open.
    token: Option<String>,
}

impl Access {
    pub(super) fn new(addr: String, machine: String) -> anyhow::Result<Self> {
        let password = BASE64_URL_SAFE_NO_PAD.encode(&random()?[..18]);
        let client = Client::connect(&addr)?.with_password("root", password.as_str());
        Ok(Self {
            client: client.machine(&machine),
            machine,
            addr,
            password,
            token: None,
        })
    }

    /// The line for other shells.
    pub(super) fn export(&self) -> String {
        match &self.token {
            Some(token) => format!("export RKV_ENDPOINTS={} RKV_TOKEN={token}", self.addr),
            None => format!("export RKV_ENDPOINTS={}", self.addr),
        }
    }

    /// Opens the service if it needs that. Returns whether it has done so now, which changes [`Self::export`].
    pub(super) async fn update(&mut self) -> anyhow::Result<bool> {
        if self.token.is_some() || self.client.service().await?.is_none() {
            return Ok(false);
        }
        let schema: Schema = self.client.schema().await?;
        let has_allow = (schema.commands.values())
            .chain(schema.queries.values())
            .any(|function| function.allow.is_some());
        if has_allow {
            let token = self.open().await.context(
                "the service was not opened to end users. It tries again when a file is saved",
            )?;
            self.token = Some(token);
        }
        Ok(has_allow)
    }

    /// Returns a token of root. Each step can be repeated.
    async fn open(&self) -> anyhow::Result<String> {
        let client = &self.client;
        let users: Vec<Value> = client.get_json("/users").await?;
        let has_root = users.iter().any(|user| user["name"] == "root");
        let method = if has_root { "PUT" } else { "POST" };
        send(client, method, "/users/root", &self.password).await?;
        send(client, "PUT", "/users/root/roles/root", "").await?;
        send(client, "PUT", "/auth?enabled=true", "").await?;
        client.set_origins(&ORIGINS.map(str::to_owned)).await?;

        let key = Ed25519KeyPair::from_seed_unchecked(&random()?).map_err(|error| {
            anyhow!("cannot make a key for signing test users' tokens: {error}")
        })?;
        let x = BASE64_URL_SAFE_NO_PAD.encode(key.public_key());
        let issuer = NewIssuer::new(ISSUER, NAME, vec![self.machine.clone()])
            .claims(vec!["email".to_owned(), "name".to_owned()])
            .jwks(json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": x }] }));
        client.add_issuer(NAME, &issuer).await?;

        let answer = client.api("POST", "/tokens?user=root&name=dev", "").await?;
        let answer: Value = serde_json::from_slice(&answer.body)?;
        let token = answer["token"].as_str().context("the node sent no token")?;

        let expiry = UNIX_EPOCH.elapsed()?.as_secs() + TOKEN_DAYS * 86_400;
        eprintln!(
            "the service has `allow`, so authentication is on, and pages from localhost may call it"
        );
        eprintln!("for the console: user root, password {}", self.password);
        eprintln!("test tokens, for {TOKEN_DAYS} days or until this command ends:");
        for (subject, name) in [("ann", "Ann"), ("bob", "Bob")] {
            let claims = json!({
                "iss": ISSUER, "aud": NAME, "sub": subject, "exp": expiry,
                "email": format!("{subject}@example.com"), "name": name,
            });
            eprintln!("  {NAME}:{subject} {}", sign(&key, &claims));
        }
        Ok(token.to_owned())
    }
}

fn random() -> anyhow::Result<[u8; 32]> {
    let mut bytes = [0; 32];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| anyhow!("cannot create credentials for the development node, because the system gives no random numbers"))?;
    Ok(bytes)
}

fn sign(key: &Ed25519KeyPair, claims: &Value) -> String {
    let header = BASE64_URL_SAFE_NO_PAD.encode(r#"{"alg":"EdDSA","typ":"JWT"}"#);
    let claims = BASE64_URL_SAFE_NO_PAD.encode(claims.to_string());
    let signed = format!("{header}.{claims}");
    let signature = BASE64_URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes()));
    format!("{signed}.{signature}")
}
