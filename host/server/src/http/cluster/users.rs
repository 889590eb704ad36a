//! `/login`, `/auth`, `/users` and `/roles`. Passwords are sent in the body, because URLs end up in logs.

use axum::Json;
use axum::body::Body;
use axum::extract::Path;
use rkv_api::access::{AuthStatus, Login, NewToken, Role, RoleKeys, User};
use rkv_auth::{
    Acting, DEFAULT_PREFIX, Kind, NewUser, Permission, RoleOfUser, RolePermission, RoleRight,
};
use rkv_kv_api::prefix_end;

use crate::access::{LOGIN_MS, RIGHTS};
use crate::http::common::Api;
use crate::http::common::options::{AccessChange, Forwarded};
use crate::http::common::parameters::Parameters;
use crate::http::common::target::machine_name;
use crate::http::services::end_users::prefix;
use crate::request::Problem;

/// The longest password in bytes.
const MAX_PASSWORD_BYTES: usize = 1 << 10;

/// The right to act for end users. It is always for one machine, so it is no [`rkv_auth::Right`].
const ACT: &str = "act";

pub(crate) fn right_names() -> Vec<&'static str> {
    RIGHTS.iter().map(|(name, _)| *name).chain([ACT]).collect()
}

/// The names of the kinds of key access in the API, indexed by `Permission::kind`.
const ACCESS: [&str; 3] = ["read", "write", "readwrite"];

pub(crate) async fn log_in(
    api: Api,
    Forwarded(command): Forwarded,
    body: Body,
) -> Result<Json<NewToken>, Problem> {
    let body = api
        .bodies
        .read(body, "the login", MAX_PASSWORD_BYTES)
        .await?;
    let login: Login = serde_json::from_slice(&body.bytes).map_err(|error| {
        Problem::bad_request(format!(
            "a login is {{\"user\": \"...\", \"password\": \"...\"}}: {error}"
        ))
    })?;
    let token = api.access.log_in(login.user, login.password, command);
    Ok(Json(NewToken {
        token: token.await?,
        expires_in: Some(LOGIN_MS / 1_000),
    }))
}

pub(crate) async fn status(api: Api) -> Json<AuthStatus> {
    let auth = api.access.auth();
    Json(AuthStatus {
        enabled: auth.enabled,
        revision: auth.revision(),
        permanent: auth.is_permanent,
    })
}

pub(crate) async fn enable(
    api: Api,
    AccessChange(command): AccessChange,
    parameters: Parameters,
) -> Result<(), Problem> {
    let kind = match parameters.text("enabled")?.as_deref() {
        Some("true") => Kind::Enable(false),
        Some("false") => Kind::Disable(true),
        _ => return Err(Problem::bad_request("set enabled=true or enabled=false")),
    };
    Ok(api.access.change(kind, command).await?)
}

pub(crate) async fn list(api: Api) -> Json<Vec<User>> {
    let auth = api.access.current().await;
    let user = |(name, user): (&String, &rkv_auth::User)| User {
        name: name.clone(),
        roles: user.roles.clone(),
        has_password: user.password.is_some(),
    };
    Json(auth.users.iter().map(user).collect())
}

/// Hashes the password in the body. An empty body means that the user has no password.
async fn password(api: &Api, body: Body) -> Result<Option<String>, Problem> {
    let body = api.bodies.read(body, "the password", MAX_PASSWORD_BYTES);
    let body = body.await?;
    let text = str::from_utf8(&body.bytes);
    let text = text.map_err(|_| Problem::bad_request("the password is not UTF-8"))?;
    // Strip the byte order mark and the newline that editors add.
    match text
        .trim_start_matches('\u{feff}')
        .trim_end_matches(['\r', '\n'])
    {
        "" => Ok(None),
        text => Ok(Some(api.access.hash(text.to_owned()).await?)),
    }
}

pub(crate) async fn add(
    api: Api,
    Path(name): Path<String>,
    AccessChange(command): AccessChange,
    body: Body,
) -> Result<(), Problem> {
    let password = password(&api, body).await?;
    Ok(api.access.add_user(name, password, command).await?)
}

pub(crate) async fn set_password(
    api: Api,
    Path(name): Path<String>,
    AccessChange(command): AccessChange,
    body: Body,
) -> Result<(), Problem> {
    let password = password(&api, body).await?;
    let set = Kind::SetPassword(NewUser::new(name, password));
    Ok(api.access.change(set, command).await?)
}

pub(crate) async fn delete(
    api: Api,
    Path(name): Path<String>,
    AccessChange(command): AccessChange,
) -> Result<(), Problem> {
    Ok(api.access.change(Kind::DeleteUser(name), command).await?)
}

pub(crate) async fn grant_role(
    api: Api,
    Path((user, role)): Path<(String, String)>,
    AccessChange(command): AccessChange,
) -> Result<(), Problem> {
    let grant = Kind::GrantRole(RoleOfUser { user, role });
    Ok(api.access.change(grant, command).await?)
}

pub(crate) async fn revoke_role(
    api: Api,
    Path((user, role)): Path<(String, String)>,
    AccessChange(command): AccessChange,
) -> Result<(), Problem> {
    let revoke = Kind::RevokeRole(RoleOfUser { user, role });
    Ok(api.access.change(revoke, command).await?)
}

pub(crate) fn access_of(permission: &Permission) -> &'static str {
    let kind = usize::try_from(permission.kind).ok();
    kind.and_then(|kind| ACCESS.get(kind).copied())
        .unwrap_or_default()
}

fn role_keys(permission: &Permission) -> RoleKeys {
    RoleKeys {
        access: access_of(permission).to_owned(),
        key: String::from_utf8_lossy(&permission.key).into_owned(),
        range_end: String::from_utf8_lossy(&permission.range_end).into_owned(),
    }
}

pub(crate) async fn roles(api: Api) -> Json<Vec<Role>> {
    let auth = api.access.current().await;
    let role = |(name, role): (&String, &rkv_auth::Role)| Role {
        name: name.clone(),
        keys: role.permissions.iter().map(role_keys).collect(),
        rights: RIGHTS
            .into_iter()
            .filter(|(_, right)| role.rights.contains(&i32::from(*right)))
            .map(|(name, _)| name.to_owned())
            .collect(),
        machines: role.machines.clone(),
        outboxes: role.outboxes.clone(),
        rule_prefixes: role.rule_prefixes.clone(),
        deploys: role.deploys.clone(),
        commands: role.commands.clone(),
        acts: role.acts.clone(),
    };
    Json(auth.roles.iter().map(role).collect())
}

pub(crate) async fn add_role(
    api: Api,
    Path(name): Path<String>,
    AccessChange(command): AccessChange,
) -> Result<(), Problem> {
    Ok(api.access.change(Kind::AddRole(name), command).await?)
}

pub(crate) async fn delete_role(
    api: Api,
    Path(name): Path<String>,
    AccessChange(command): AccessChange,
) -> Result<(), Problem> {
    Ok(api.access.change(Kind::DeleteRole(name), command).await?)
}

fn permission(parameters: &Parameters) -> Result<Permission, Problem> {
    let access = parameters.text("access")?;
    let access = access.as_deref().unwrap_or("readwrite");
    let kind = ACCESS.iter().position(|known| *known == access);
    let kind = kind.ok_or_else(|| {
        let known = ACCESS.join(", ");
        Problem::bad_request(format!("`{access}` is not an access: {known}"))
    })?;
    let (key, range_end) = match (parameters.bytes("key"), parameters.bytes("prefix")) {
        (Some(key), None) => (key, Vec::new()),
        // All keys.
        (None, Some(prefix)) if prefix.is_empty() => (vec![0], vec![0]),
        (None, Some(prefix)) => (prefix.clone(), prefix_end(&prefix)),
        _ => return Err(Problem::bad_request("give exactly one of key= and prefix=")),
    };
    Ok(Permission {
        kind: i32::try_from(kind).unwrap_or_default(),
        key,
        range_end,
    })
}

pub(crate) async fn grant(
    api: Api,
    Path(role): Path<String>,
    AccessChange(command): AccessChange,
    parameters: Parameters,
) -> Result<(), Problem> {
    let permission = Some(permission(&parameters)?);
    let grant = Kind::Grant(RolePermission { role, permission });
    Ok(api.access.change(grant, command).await?)
}

pub(crate) async fn revoke(
    api: Api,
    Path(role): Path<String>,
    AccessChange(command): AccessChange,
    parameters: Parameters,
) -> Result<(), Problem> {
    let permission = Some(permission(&parameters)?);
    let revoke = Kind::Revoke(RolePermission { role, permission });
    Ok(api.access.change(revoke, command).await?)
}

fn acting(role: String, parameters: &Parameters) -> Result<Acting, Problem> {
    let (Some(machine), None) = (parameters.text("machine")?, parameters.bytes("only")) else {
        return Err(Problem::bad_request(
            "the right `act` needs the parameter `machine`, and takes no parameter `only`",
        ));
    };
    let given = parameters.text("prefix")?;
    Ok(Acting {
        role,
        machine: machine_name(&machine)?.to_string(),
        prefix: prefix(given.unwrap_or_else(|| DEFAULT_PREFIX.to_owned()))?,
    })
}

fn right(role: String, name: &str, parameters: &Parameters) -> Result<RoleRight, Problem> {
    let prefix = parameters.text("prefix")?;
    if prefix.is_some() && name != "rules" {
        return Err(Problem::bad_request(
            "only the rights `rules` and `act` have a prefix: leave out the prefix for other rights",
        ));
    }
    // An empty variable in a script must not grant the right for all keys.
    if prefix.as_deref() == Some("") {
        return Err(Problem::bad_request(
            "the prefix is empty: leave it out to mean all keys",
        ));
    }
    if prefix.as_ref().is_some_and(|prefix| prefix.ends_with('*')) {
        return Err(Problem::bad_request(
            "a prefix needs no `*`, because it is not a pattern: leave out the `*` at the end",
        ));
    }
    let machine = match parameters.text("machine")? {
        Some(machine) if name == "modules" && machine == rkv_types::MAIN_MACHINE => {
            return Err(Problem::bad_request(
                "the right `modules` cannot be limited to `main`, whose module controls all keys and rules: \
                 grant `modules` without a machine",
            ));
        }
        Some(_) if !["call", "outbox", "modules"].contains(&name) => {
            return Err(Problem::bad_request(
                "only the rights `call`, `outbox`, `modules` and `act` can be limited to one state machine",
            ));
        }
        Some(machine) => Some(machine_name(&machine)?.to_string()),
        None => None,
    };
    let lists = parameters.texts("only")?;
    let only: Vec<String> = lists
        .iter()
        .flat_map(|list| list.split(','))
        .map(Into::into)
        .collect();
    if let Some(wrong) = only.iter().find(|function| !rkv_schema::is_name(function)) {
        return Err(Problem::bad_request(format!(
            "`{wrong:.200}` is not the name of a command or query: only=hold,mine names two"
        )));
    }
    if (machine.is_none() || name != "call") && !only.is_empty() {
        return Err(Problem::bad_request(
            "the parameter `only` is allowed only for the right `call`, together with the parameter `machine`",
        ));
    }
    let Some((_, right)) = RIGHTS.into_iter().find(|(known, _)| *known == name) else {
        let detail = format!("`{name}` is not a right: {}", right_names().join(", "));
        return Err(Problem::bad_request(detail));
    };
    Ok(RoleRight {
        role,
        right: right.into(),
        machine,
        only,
        prefix,
    })
}

pub(crate) async fn allow(
    api: Api,
    Path((role, name)): Path<(String, String)>,
    AccessChange(command): AccessChange,
    parameters: Parameters,
) -> Result<(), Problem> {
    let allow = match name.as_str() {
        ACT => Kind::AllowActing(acting(role, &parameters)?),
        _ => Kind::Allow(right(role, &name, &parameters)?),
    };
    Ok(api.access.change(allow, command).await?)
}

pub(crate) async fn forbid(
    api: Api,
    Path((role, name)): Path<(String, String)>,
    AccessChange(command): AccessChange,
    parameters: Parameters,
) -> Result<(), Problem> {
    let forbid = match name.as_str() {
        ACT => Kind::ForbidActing(acting(role, &parameters)?),
        _ => Kind::Forbid(right(role, &name, &parameters)?),
    };
    Ok(api.access.change(forbid, command).await?)
}
