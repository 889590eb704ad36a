// An OpenID provider for trying things out: anyone can sign in under any name, so it listens on loopback only.
// Usage: node provider.mjs PORT PAGE_ORIGIN AUDIENCE. SIGUSR2 replaces its key, and TOKEN_SECONDS is the life of a token.

import { generateKeyPairSync, randomUUID } from "node:crypto";
import { createServer } from "node:http";
import Provider from "oidc-provider";

const [port, page, audience] = process.argv.slice(2);
const issuer = `http://127.0.0.1:${port}`;
const resource = `urn:rkv:${audience}`;
const cookies = { keys: [randomUUID()] };
const DAY = 86_400;

const FORM = `<!doctype html><html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<link rel="icon" href="data:,"><title>Sign in</title>
<style>
  body { display: grid; place-items: center; min-height: 90vh; font: 16px system-ui, sans-serif; background: #f1f2f7; }
  form, label { display: grid; gap: 0.6rem; }
  form { width: 19rem; padding: 2rem; border-radius: 14px; background: #fff; box-shadow: 0 8px 30px #0002; }
  h1, p { margin: 0; }
  input, button { padding: 0.6rem; border: 1px solid #889; border-radius: 8px; font: inherit; }
  button { border: 0; background: #3d46b4; color: #fff; }
</style>
<form method="post"><h1>Sign in</h1><p>This provider is for trying things out. Any name works, such as ann or bob.</p>
<label>Name <input name="name" required autofocus pattern="[a-z0-9]{1,20}" title="Small letters and digits"></label>
<button>Continue</button></form></html>`;

function providerWithNewKey() {
  const key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });
  const provider = new Provider(issuer, {
    jwks: { keys: [{ ...key, kid: randomUUID(), alg: "RS256", use: "sig" }] },
    cookies,
    clients: [
      {
        client_id: audience,
        token_endpoint_auth_method: "none",
        grant_types: ["authorization_code", "refresh_token"],
        redirect_uris: [`${page}/`],
      },
    ],
    clientBasedCORS: (_, origin) => origin === page,
    claims: { email: ["email"] },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email: `${sub}@example.com` }) }),
    extraTokenClaims: (_, token) => ({ email: `${token.accountId}@example.com` }),
    issueRefreshToken: () => true,
    expiresWithSession: () => false,
    renderError(context, { error, error_description }) {
      Object.assign(context, { type: "text", body: `${error}: ${error_description}` });
    },
    features: {
      devInteractions: { enabled: false },
      // An access token is a JWT only if it is for a resource.
      resourceIndicators: {
        defaultResource: () => resource,
        useGrantedResource: () => true,
        getResourceServerInfo: () => ({ audience, scope: "", accessTokenFormat: "jwt" }),
      },
    },
    ttl: {
      AccessToken: Number(process.env.TOKEN_SECONDS ?? 300),
      ...Object.fromEntries(["Grant", "IdToken", "Interaction", "RefreshToken", "Session"].map((it) => [it, DAY])),
    },
  });
  provider.on("server_error", (_, error) => console.error(error));
  return provider;
}

let provider = providerWithNewKey();
process.on("SIGUSR2", () => {
  provider = providerWithNewKey();
  console.log("the provider has a new key");
});

async function signIn(request, response) {
  let body = "";
  for await (const piece of request) body = (body + piece).slice(0, 100);
  const accountId = new URLSearchParams(body).get("name") ?? "";
  if (!/^[a-z0-9]{1,20}$/.test(accountId)) return response.writeHead(200, { "content-type": "text/html" }).end(FORM);
  const grant = new provider.Grant({ accountId, clientId: audience });
  grant.addOIDCScope("openid email");
  await provider.interactionFinished(request, response, {
    login: { accountId },
    consent: { grantId: await grant.save() },
  });
}

createServer((request, response) => {
  if (!request.url.startsWith("/interaction/")) return provider.callback()(request, response);
  signIn(request, response).catch((error) => {
    response.writeHead(400, { "content-type": "text/plain" }).end(`${error.message}: sign in again at ${page}`);
  });
}).listen(Number(port), "127.0.0.1", () => console.log(`the provider is at ${issuer}`));
