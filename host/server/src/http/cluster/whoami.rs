//! `/whoami`: the caller and all its rights, so that a program need not probe for them.

use axum::Json;
use rkv_api::access::{Me, Permission};

use super::users::access_of;
use crate::access::RIGHTS;
use crate::http::common::Api;
use crate::request::Problem;

pub(crate) async fn whoami(api: Api) -> Result<Json<Me>, Problem> {
    let auth = api.access.current().await;
    let user = auth.enabled.then(|| api.caller().user(&auth)).transpose()?;
    let mut me = Me::default();
    me.user = user.map(str::to_owned);
    me.root = user.is_none_or(|user| auth.is_root(user));
    if let Some(user) = user.and_then(|user| auth.users.get(user)) {
        me.roles.clone_from(&user.roles);
    }
    for (name, right) in RIGHTS {
        if user.is_none_or(|user| auth.has_right(user, right)) {
            me.rights.push(name.to_owned());
        }
    }
    for role in user.into_iter().flat_map(|user| auth.roles_of(user)) {
        me.machines.extend_from_slice(&role.machines);
        me.outboxes.extend_from_slice(&role.outboxes);
        me.rule_prefixes.extend_from_slice(&role.rule_prefixes);
        me.deploys.extend_from_slice(&role.deploys);
        me.commands.extend_from_slice(&role.commands);
        me.acts.extend(role.acts.clone());
        for keys in &role.permissions {
            let permission = Permission::new(access_of(keys), &keys.key, &keys.range_end);
            me.keys.push(permission);
        }
    }
    if me.root {
        me.keys = vec![Permission::new("readwrite", &[0], &[0])];
    }
    Ok(Json(me))
}
