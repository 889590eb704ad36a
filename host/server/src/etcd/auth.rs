//! Users, roles and logins.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rkv_auth::{AuthError, Kind, NewUser, ROOT, RoleOfUser, RolePermission, is_bcrypt};
use rkv_etcd_api::server::auth_server::Auth;
use rkv_etcd_api::server::*;
use rkv_kv_api::etcd::ResponseHeader;
use tonic::{Request, Response, Status};

use super::Etcd;
use super::errors::{access_status, admin_status, refused_access};
use crate::access::Refused;

impl Etcd {
    async fn change<T>(
        &self,
        request: &Request<T>,
        kind: Kind,
    ) -> Result<Option<ResponseHeader>, Status> {
        let client = self.client(request)?;
        let changed = self.shared.access.change(kind, client).await;
        changed.map_err(access_status)?;
        Ok(self.present().await)
    }

    /// The current users and roles. Fails on a removed node, whose copy is no longer updated.
    async fn users(&self) -> Result<Arc<rkv_auth::Auth>, Status> {
        self.shared.admin.expect_member().map_err(admin_status)?;
        Ok(self.shared.access.current().await)
    }

    /// Hashes the request's password. Returns `None` for a user without a password.
    async fn hash(
        &self,
        (password, hashed): (&str, &str),
        has_none: bool,
    ) -> Result<Option<String>, Status> {
        if has_none {
            return Ok(None);
        }
        // As in etcd, a password takes precedence.
        if password.is_empty() && !hashed.is_empty() {
            let hash = STANDARD.decode(hashed).ok();
            let hash = hash.and_then(|bytes| String::from_utf8(bytes).ok());
            let reason =
                "rkv: hashedPassword must be a bcrypt hash with a cost of 4 to 16, in base64";
            let hash = hash.filter(|hash| is_bcrypt(hash));
            return hash
                .map(Some)
                .ok_or_else(|| Status::invalid_argument(reason));
        }
        let hash = self.shared.access.hash(password.to_owned()).await;
        hash.map(Some).map_err(access_status)
    }
}

fn not_found(error: AuthError) -> Status {
    access_status(error.into())
}

#[tonic::async_trait]
impl Auth for Etcd {
    async fn authenticate(
        &self,
        request: Request<AuthenticateRequest>,
    ) -> Result<Response<AuthenticateResponse>, Status> {
        let client = self.client(&request)?;
        let AuthenticateRequest { name, password } = request.into_inner();
        let token = self.shared.access.log_in(name, password, client).await;
        Ok(Response::new(AuthenticateResponse {
            header: self.present().await,
            token: token.map_err(access_status)?,
        }))
    }

    async fn auth_status(
        &self,
        _: Request<AuthStatusRequest>,
    ) -> Result<Response<AuthStatusResponse>, Status> {
        let auth = self.users().await?;
        Ok(Response::new(AuthStatusResponse {
            header: self.present().await,
            enabled: auth.enabled,
            auth_revision: auth.revision(),
        }))
    }

    async fn auth_enable(
        &self,
        request: Request<AuthEnableRequest>,
    ) -> Result<Response<AuthEnableResponse>, Status> {
        let header = self.change(&request, Kind::Enable(false)).await?;
        Ok(Response::new(AuthEnableResponse { header }))
    }

    async fn auth_disable(
        &self,
        request: Request<AuthDisableRequest>,
    ) -> Result<Response<AuthDisableResponse>, Status> {
        let header = self.change(&request, Kind::Disable(true)).await?;
        Ok(Response::new(AuthDisableResponse { header }))
    }

    async fn user_list(
        &self,
        _: Request<AuthUserListRequest>,
    ) -> Result<Response<AuthUserListResponse>, Status> {
        let auth = self.users().await?;
        Ok(Response::new(AuthUserListResponse {
            header: self.present().await,
            users: auth.users.keys().cloned().collect(),
        }))
    }

    async fn role_list(
        &self,
        _: Request<AuthRoleListRequest>,
    ) -> Result<Response<AuthRoleListResponse>, Status> {
        let auth = self.users().await?;
        Ok(Response::new(AuthRoleListResponse {
            header: self.present().await,
            roles: auth.roles.keys().cloned().collect(),
        }))
    }

    async fn user_add(
        &self,
        request: Request<AuthUserAddRequest>,
    ) -> Result<Response<AuthUserAddResponse>, Status> {
        let AuthUserAddRequest {
            name,
            password,
            options,
            hashed_password,
        } = request.get_ref().clone();
        if name.is_empty() {
            return Err(not_found(AuthError::EmptyUser));
        }
        let has_none = options.is_some_and(|options| options.no_password);
        let password = self.hash((&password, &hashed_password), has_none).await?;
        let added = self
            .shared
            .access
            .add_user(name, password, self.client(&request)?);
        added.await.map_err(access_status)?;
        let header = self.present().await;
        Ok(Response::new(AuthUserAddResponse { header }))
    }

    async fn user_get(
        &self,
        request: Request<AuthUserGetRequest>,
    ) -> Result<Response<AuthUserGetResponse>, Status> {
        let auth = self.users().await?;
        let name = request.into_inner().name;
        let caller = self.kv.caller();
        caller.expect_self(&auth, &name).map_err(refused_access)?;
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
    ) -> Result<Response<AuthUserDeleteResponse>, Status> {
        let delete = Kind::DeleteUser(request.get_ref().name.clone());
        let header = self.change(&request, delete).await?;
        Ok(Response::new(AuthUserDeleteResponse { header }))
    }

    async fn user_change_password(
        &self,
        request: Request<AuthUserChangePasswordRequest>,
    ) -> Result<Response<AuthUserChangePasswordResponse>, Status> {
        let given = request.get_ref();
        let password = self
            .hash((&given.password, &given.hashed_password), false)
            .await?;
        let name = given.name.clone();
        let set = Kind::SetPassword(NewUser::new(name, password));
        let header = self.change(&request, set).await?;
        Ok(Response::new(AuthUserChangePasswordResponse { header }))
    }

    async fn user_grant_role(
        &self,
        request: Request<AuthUserGrantRoleRequest>,
    ) -> Result<Response<AuthUserGrantRoleResponse>, Status> {
        let AuthUserGrantRoleRequest { user, role } = request.get_ref().clone();
        let grant = Kind::GrantRole(RoleOfUser { user, role });
        let header = self.change(&request, grant).await?;
        Ok(Response::new(AuthUserGrantRoleResponse { header }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<AuthUserRevokeRoleRequest>,
    ) -> Result<Response<AuthUserRevokeRoleResponse>, Status> {
        let AuthUserRevokeRoleRequest { name, role } = request.get_ref().clone();
        let revoke = Kind::RevokeRole(RoleOfUser { user: name, role });
        let header = self.change(&request, revoke).await?;
        Ok(Response::new(AuthUserRevokeRoleResponse { header }))
    }

    async fn role_add(
        &self,
        request: Request<AuthRoleAddRequest>,
    ) -> Result<Response<AuthRoleAddResponse>, Status> {
        let add = Kind::AddRole(request.get_ref().name.clone());
        let header = self.change(&request, add).await?;
        Ok(Response::new(AuthRoleAddResponse { header }))
    }

    async fn role_get(
        &self,
        request: Request<AuthRoleGetRequest>,
    ) -> Result<Response<AuthRoleGetResponse>, Status> {
        let auth = self.users().await?;
        let role = request.into_inner().role;
        if auth.enabled {
            let caller = self.kv.caller().user(&auth).map_err(refused_access)?;
            let own = auth.users.get(caller).map_or(&[][..], |user| &user.roles);
            if !own.contains(&role) && !auth.is_root(caller) {
                return Err(refused_access(Refused::Denied));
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
    ) -> Result<Response<AuthRoleDeleteResponse>, Status> {
        let delete = Kind::DeleteRole(request.get_ref().role.clone());
        let header = self.change(&request, delete).await?;
        Ok(Response::new(AuthRoleDeleteResponse { header }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<AuthRoleGrantPermissionRequest>,
    ) -> Result<Response<AuthRoleGrantPermissionResponse>, Status> {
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
    ) -> Result<Response<AuthRoleRevokePermissionResponse>, Status> {
        let AuthRoleRevokePermissionRequest {
            role,
            key,
            range_end,
        } = request.get_ref().clone();
        let permission = rkv_auth::Permission {
            kind: 0,
            key,
            range_end,
        };
        let revoke = Kind::Revoke(RolePermission {
            role,
            permission: Some(permission),
        });
        let header = self.change(&request, revoke).await?;
        Ok(Response::new(AuthRoleRevokePermissionResponse { header }))
    }
}
