//! Users, roles and logins.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rkv_auth::{AuthError, Kind, NewUser, Permission, ROOT, RoleOfUser, RolePermission, is_bcrypt};
use rkv_etcd_api::server::auth_server::Auth;
use rkv_etcd_api::server::*;
use rkv_kv_api::etcd::ResponseHeader;
use tonic::{Request, Response, Status};

use super::{Etcd, Reply};
use crate::access::{AccessError, Refused};

impl Etcd {
    async fn change<T>(
        &self,
        request: &Request<T>,
        kind: Kind,
    ) -> Result<Option<ResponseHeader>, Status> {
        let client = self.client(request)?;
        self.shared.access.change(kind, client).await?;
        Ok(self.present().await)
    }

    /// The current users and roles. Fails on a removed node, whose copy is no longer updated.
    async fn users(&self) -> Result<Arc<rkv_auth::Auth>, Status> {
        self.shared.admin.expect_member()?;
        Ok(self.shared.access.current().await)
    }

    /// Hashes the request's password, or else checks the hash that it has.
    async fn hash(&self, password: &str, hashed: &str) -> Result<String, Status> {
        // As in etcd, a password takes precedence.
        if password.is_empty() && !hashed.is_empty() {
            let hash = STANDARD.decode(hashed).ok();
            let hash = hash.and_then(|bytes| String::from_utf8(bytes).ok());
            let reason =
                "rkv: hashedPassword must be a bcrypt hash with a cost of 4 to 16, in base64";
            let hash = hash.filter(|hash| is_bcrypt(hash));
            return hash.ok_or_else(|| Status::invalid_argument(reason));
        }
        Ok(self.shared.access.hash(password.to_owned()).await?)
    }
}

fn not_found(error: AuthError) -> Status {
    AccessError::Auth(error).into()
}

#[tonic::async_trait]
impl Auth for Etcd {
    async fn authenticate(
        &self,
        request: Request<AuthenticateRequest>,
    ) -> Reply<AuthenticateResponse> {
        let client = self.client(&request)?;
        let AuthenticateRequest { name, password } = request.into_inner();
        let token = self.shared.access.log_in(name, password, client).await;
        Ok(Response::new(AuthenticateResponse {
            header: self.present().await,
            token: token?,
        }))
    }

    async fn auth_status(&self, _: Request<AuthStatusRequest>) -> Reply<AuthStatusResponse> {
        let auth = self.users().await?;
        Ok(Response::new(AuthStatusResponse {
            header: self.present().await,
            enabled: auth.enabled,
            auth_revision: auth.revision(),
        }))
    }

    async fn auth_enable(&self, request: Request<AuthEnableRequest>) -> Reply<AuthEnableResponse> {
        let header = self.change(&request, Kind::Enable(false)).await?;
        Ok(Response::new(AuthEnableResponse { header }))
    }

    async fn auth_disable(
        &self,
        request: Request<AuthDisableRequest>,
    ) -> Reply<AuthDisableResponse> {
        let header = self.change(&request, Kind::Disable(true)).await?;
        Ok(Response::new(AuthDisableResponse { header }))
    }

    async fn user_list(&self, _: Request<AuthUserListRequest>) -> Reply<AuthUserListResponse> {
        let auth = self.users().await?;
        Ok(Response::new(AuthUserListResponse {
            header: self.present().await,
            users: auth.users.keys().cloned().collect(),
        }))
    }

    async fn role_list(&self, _: Request<AuthRoleListRequest>) -> Reply<AuthRoleListResponse> {
        let auth = self.users().await?;
        Ok(Response::new(AuthRoleListResponse {
            header: self.present().await,
            roles: auth.roles.keys().cloned().collect(),
        }))
    }

    async fn user_add(&self, request: Request<AuthUserAddRequest>) -> Reply<AuthUserAddResponse> {
        let given = request.get_ref();
        if given.name.is_empty() {
            return Err(not_found(AuthError::EmptyUser));
        }
        let password = match &given.options {
            Some(options) if options.no_password => None,
            _ => Some(self.hash(&given.password, &given.hashed_password).await?),
        };
        let (name, client) = (given.name.clone(), self.client(&request)?);
        self.shared.access.add_user(name, password, client).await?;
        let header = self.present().await;
        Ok(Response::new(AuthUserAddResponse { header }))
    }

    async fn user_get(&self, request: Request<AuthUserGetRequest>) -> Reply<AuthUserGetResponse> {
        let auth = self.users().await?;
        let name = request.into_inner().name;
        self.kv.caller().expect_self(&auth, &name)?;
        let user = auth.users.get(&name);
        let user = user.ok_or_else(|| not_found(AuthError::UnknownUser))?;
        Ok(Response::new(AuthUserGetResponse {
            header: self.present().await,
            roles: user.roles.clone(),
        }))
    }

    async fn user_delete(
        &self,
        request: Request<AuthUserDeleteRequest>,
    ) -> Reply<AuthUserDeleteResponse> {
        let delete = Kind::DeleteUser(request.get_ref().name.clone());
        let header = self.change(&request, delete).await?;
        Ok(Response::new(AuthUserDeleteResponse { header }))
    }

    async fn user_change_password(
        &self,
        request: Request<AuthUserChangePasswordRequest>,
    ) -> Reply<AuthUserChangePasswordResponse> {
        let given = request.get_ref();
        let password = self.hash(&given.password, &given.hashed_password).await?;
        let set = Kind::SetPassword(NewUser::new(given.name.clone(), Some(password)));
        let header = self.change(&request, set).await?;
        Ok(Response::new(AuthUserChangePasswordResponse { header }))
    }

    async fn user_grant_role(
        &self,
        request: Request<AuthUserGrantRoleRequest>,
    ) -> Reply<AuthUserGrantRoleResponse> {
        let AuthUserGrantRoleRequest { user, role } = request.get_ref().clone();
        let grant = Kind::GrantRole(RoleOfUser { user, role });
        let header = self.change(&request, grant).await?;
        Ok(Response::new(AuthUserGrantRoleResponse { header }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<AuthUserRevokeRoleRequest>,
    ) -> Reply<AuthUserRevokeRoleResponse> {
        let AuthUserRevokeRoleRequest { name, role } = request.get_ref().clone();
        let revoke = Kind::RevokeRole(RoleOfUser { user: name, role });
        let header = self.change(&request, revoke).await?;
        Ok(Response::new(AuthUserRevokeRoleResponse { header }))
    }

    async fn role_add(&self, request: Request<AuthRoleAddRequest>) -> Reply<AuthRoleAddResponse> {
        let add = Kind::AddRole(request.get_ref().name.clone());
        let header = self.change(&request, add).await?;
        Ok(Response::new(AuthRoleAddResponse { header }))
    }

    async fn role_get(&self, request: Request<AuthRoleGetRequest>) -> Reply<AuthRoleGetResponse> {
        let auth = self.users().await?;
        let role = request.into_inner().role;
        if auth.enabled {
            let caller = self.kv.caller().user(&auth)?;
            let own = auth.users.get(caller).map_or(&[][..], |user| &user.roles);
            if !own.contains(&role) && !auth.is_root(caller) {
                return Err(Refused::Denied.into());
            }
        }
        let perm = match auth.roles.get(&role) {
            Some(role) => role.permissions.clone(),
            // The role root is built in.
            None if role == ROOT => Vec::new(),
            None => return Err(not_found(AuthError::UnknownRole)),
        };
        Ok(Response::new(AuthRoleGetResponse {
            header: self.present().await,
            perm,
        }))
    }

    async fn role_delete(
        &self,
        request: Request<AuthRoleDeleteRequest>,
    ) -> Reply<AuthRoleDeleteResponse> {
        let delete = Kind::DeleteRole(request.get_ref().role.clone());
        let header = self.change(&request, delete).await?;
        Ok(Response::new(AuthRoleDeleteResponse { header }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<AuthRoleGrantPermissionRequest>,
    ) -> Reply<AuthRoleGrantPermissionResponse> {
        let AuthRoleGrantPermissionRequest { name, perm } = request.get_ref().clone();
        let grant = Kind::Grant(RolePermission {
            role: name,
            permission: perm,
        });
        let header = self.change(&request, grant).await?;
        Ok(Response::new(AuthRoleGrantPermissionResponse { header }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<AuthRoleRevokePermissionRequest>,
    ) -> Reply<AuthRoleRevokePermissionResponse> {
        let given = request.get_ref().clone();
        let permission = Some(Permission {
            kind: 0,
            key: given.key,
            range_end: given.range_end,
        });
        let role = given.role;
        let revoke = Kind::Revoke(RolePermission { role, permission });
        let header = self.change(&request, revoke).await?;
        Ok(Response::new(AuthRoleRevokePermissionResponse { header }))
    }
}
