use super::*;
use crate::change::{Generation, Prolongation};
use crate::range::{Access, Need};
use crate::state::{MEMBER, Token};

fn user(name: &str) -> NewUser {
    NewUser::new(name.to_owned(), Some("hash".to_owned()))
}

fn of(user: &str, role: &str) -> RoleOfUser {
    RoleOfUser {
        user: user.to_owned(),
        role: role.to_owned(),
    }
}

fn permission(kind: i32, key: &str, range_end: &str) -> Permission {
    Permission {
        kind,
        key: key.into(),
        range_end: range_end.into(),
    }
}

fn grant(role: &str, permission: Permission) -> Kind {
    Kind::Grant(RolePermission {
        role: role.to_owned(),
        permission: Some(permission),
    })
}

fn token(user: &str, name: &str, expires_ms: u64, now_ms: u64) -> Kind {
    let token = Token {
        user: user.to_owned(),
        name: name.to_owned(),
        expires_ms,
        parent: None,
    };
    Kind::AddToken(NewToken {
        digest: format!("{user}-{name}-{expires_ms}"),
        token: Some(token),
        now_ms,
    })
}

fn enabled() -> Auth {
    let mut auth = Auth::default();
    assert_eq!(auth.apply(Kind::Enable(false)), Err(AuthError::NoRootUser));
    auth.apply(Kind::AddUser(user(ROOT))).unwrap();
    assert_eq!(auth.apply(Kind::Enable(false)), Err(AuthError::NoRootRole));
    auth.apply(Kind::GrantRole(of(ROOT, ROOT))).unwrap();
    auth.apply(Kind::Enable(false)).unwrap();
    auth
}

#[test]
fn the_auth_revision_increases_for_the_same_commands_as_in_etcd() {
    let mut auth = enabled();
    assert_eq!(auth.revision(), 3);
    for (kind, revision) in [
        (Kind::Enable(false), 3),
        (Kind::GrantRole(of(ROOT, ROOT)), 3),
        (Kind::AddUser(user("a")), 4),
        (token("a", "", 9, 1), 4),
        (Kind::Disable(true), 5),
        (Kind::Disable(true), 5),
    ] {
        let what = format!("{kind:?} {revision}");
        auth.apply(kind).unwrap();
        assert_eq!(auth.revision(), revision, "{what}");
    }
    assert!(auth.apply(Kind::AddUser(user("a"))).is_err());
    assert_eq!(auth.revision(), 5);
    assert!(auth.tokens.is_empty());
}

#[test]
fn the_root_user_and_role_cannot_be_removed_while_authentication_is_on() {
    let mut auth = enabled();
    for kind in [
        Kind::DeleteUser(ROOT.to_owned()),
        Kind::RevokeRole(of(ROOT, ROOT)),
        Kind::DeleteRole(ROOT.to_owned()),
    ] {
        assert_eq!(auth.apply(kind), Err(AuthError::Invalid));
    }
    auth.apply(Kind::Enable(true)).unwrap();
    assert_eq!(auth.apply(Kind::Disable(true)), Err(AuthError::Invalid));
}

#[test]
fn a_user_has_the_union_of_the_permissions_of_its_roles() {
    let mut auth = enabled();
    auth.apply(Kind::AddUser(user("a"))).unwrap();
    for (role, key, end) in [("low", "r1", "r5"), ("high", "r5", "r9")] {
        auth.apply(Kind::AddRole(role.to_owned())).unwrap();
        auth.apply(grant(role, permission(0, key, end))).unwrap();
        auth.apply(Kind::GrantRole(of("a", role))).unwrap();
    }
    let may = |auth: &Auth, access, end: &str| {
        let (key, range_end) = (b"r1".to_vec(), end.into());
        let need = Need {
            access,
            key,
            range_end,
        };
        auth.covers("a", &need)
    };
    assert!(may(&auth, Access::Read, "r9"));
    assert!(!may(&auth, Access::Write, "r9"));
    // Granting the same range again replaces the kind of access.
    auth.apply(grant("low", permission(1, "r1", "r5"))).unwrap();
    assert!(!may(&auth, Access::Read, "r9") && may(&auth, Access::Write, "r5"));
    auth.apply(Kind::DeleteRole("low".to_owned())).unwrap();
    assert!(!may(&auth, Access::Write, "r5"));
    assert_eq!(auth.users["a"].roles, ["high"]);
}

#[test]
fn permissions_with_an_empty_range_or_an_unknown_access_type_are_refused() {
    let mut auth = enabled();
    auth.apply(Kind::AddRole("r".to_owned())).unwrap();
    for bad in [
        permission(0, "", ""),
        permission(0, "b", "a"),
        permission(0, "b", "b"),
        permission(3, "a", ""),
    ] {
        assert_eq!(auth.apply(grant("r", bad)), Err(AuthError::Invalid));
    }
    let nothing = Kind::Grant(RolePermission {
        role: "r".to_owned(),
        permission: None,
    });
    assert_eq!(auth.apply(nothing), Err(AuthError::NoPermission));
}

#[test]
fn a_token_is_invalid_after_expiry_a_password_change_or_deletion_of_its_user() {
    let mut auth = enabled();
    auth.apply(Kind::AddUser(user("a"))).unwrap();
    auth.apply(token("a", "", 10, 1)).unwrap();
    assert_eq!(auth.user_of("a--10", 9), Some("a"));
    assert_eq!(auth.user_of("a--10", 10), None);
    auth.apply(token("a", "backup", 0, 10)).unwrap();
    assert_eq!(auth.tokens.len(), 1, "the old one was removed");
    assert_eq!(auth.user_of("a-backup-0", u64::MAX), Some("a"));
    auth.apply(Kind::SetPassword(user("a"))).unwrap();
    assert_eq!(auth.user_of("a-backup-0", 1), None);
    auth.apply(token("a", "", 10, 1)).unwrap();
    auth.apply(Kind::DeleteUser("a".to_owned())).unwrap();
    auth.apply(Kind::AddUser(user("a"))).unwrap();
    assert_eq!(auth.user_of("a--10", 9), None);
}

#[test]
fn password_hashes_are_omitted_from_debug_output() {
    let auth = enabled();
    let texts = format!("{auth:?} {:?} {:?}", auth.users, Kind::AddUser(user("a")));
    assert!(!texts.contains("hash"), "{texts}");
}

#[test]
fn certificates_are_invalid_after_deletion_of_their_user_or_revocation() {
    let mut auth = enabled();
    auth.apply(Kind::AddUser(user("a"))).unwrap();
    assert!(!auth.has_revoked("a", 0));
    auth.apply(Kind::DeleteUser("a".to_owned())).unwrap();
    let again = NewUser {
        generation: 7,
        ..user("a")
    };
    auth.apply(Kind::AddUser(again)).unwrap();
    auth.apply(Kind::SetPassword(user("a"))).unwrap();
    assert!(auth.has_revoked("a", 0) && !auth.has_revoked("a", 7));
    let (user, revision) = ("a".to_owned(), auth.revision());
    auth.apply(Kind::RevokeCertificates(Generation {
        user,
        generation: 5,
    }))
    .unwrap();
    assert_eq!(
        [7, 5, MEMBER].map(|serial| auth.has_revoked("a", serial)),
        [true, false, false]
    );
    assert!(
        auth.revision() > revision,
        "commands on their way are checked again"
    );
}

#[test]
fn only_unrevoked_login_tokens_can_have_their_expiry_extended() {
    let mut auth = enabled();
    auth.apply(Kind::AddUser(user("a"))).unwrap();
    auth.apply(token("a", "", 10, 1)).unwrap();
    auth.apply(token("a", "named", 10, 1)).unwrap();
    let prolong = |expires_ms| {
        let digests = vec!["a--10".to_owned(), "a-named-10".to_owned()];
        Kind::Prolong(Prolongation {
            digests,
            expires_ms,
        })
    };
    auth.apply(prolong(20)).unwrap();
    auth.apply(prolong(15)).unwrap();
    assert_eq!(auth.user_of("a--10", 19), Some("a"));
    assert_eq!(auth.user_of("a-named-10", 19), None);
    auth.apply(Kind::SetPassword(user("a"))).unwrap();
    auth.apply(prolong(30)).unwrap();
    assert!(auth.tokens.is_empty());
}

#[test]
fn an_invitation_can_be_claimed_repeatedly_but_only_by_the_same_node() {
    let mut auth = enabled();
    auth.invitations.insert("secret".to_owned(), 9);
    let claim = |by: &str| {
        Kind::ClaimInvitation(Claim {
            digest: "secret".to_owned(),
            claimed: by.to_owned(),
        })
    };
    assert_eq!(auth.apply(claim("first")), Ok(()));
    assert_eq!(
        auth.apply(claim("second")),
        Err(AuthError::UnknownInvitation)
    );
    assert_eq!(auth.apply(claim("first")), Ok(()));
}

#[test]
fn per_command_grants_can_be_revoked_individually_or_for_a_whole_machine() {
    let mut auth = enabled();
    auth.apply(Kind::AddRole("desk".to_owned())).unwrap();
    auth.apply(Kind::AddUser(user("clerk"))).unwrap();
    auth.apply(Kind::GrantRole(of("clerk", "desk"))).unwrap();
    let right = |machine: &str, only: &[&str]| crate::RoleRight {
        role: "desk".to_owned(),
        right: crate::Right::Call.into(),
        machine: Some(machine.to_owned()),
        only: only.iter().map(|&name| name.to_owned()).collect(),
        prefix: None,
    };
    let commands = |auth: &Auth| {
        auth.commands_of("clerk", "seats")
            .collect::<Vec<_>>()
            .join(" ")
    };
    auth.apply(Kind::Allow(right("seats", &["mine", "hold"])))
        .unwrap();
    auth.apply(Kind::Allow(right("seats-2", &["buy"]))).unwrap();
    assert_eq!(commands(&auth), "hold mine");
    assert!(!auth.may_call("clerk", "seats"));

    let refused = auth.apply(Kind::Forbid(right("seats", &["hold", "buy"])));
    assert_eq!(refused, Err(AuthError::PermissionNotGranted));
    assert_eq!(commands(&auth), "hold mine");
    auth.apply(Kind::Forbid(right("seats", &["hold"]))).unwrap();
    assert_eq!(commands(&auth), "mine");
    auth.apply(Kind::Forbid(right("seats", &[]))).unwrap();
    assert_eq!(commands(&auth), "");
    assert_eq!(auth.commands_of("clerk", "seats-2").count(), 1);
}
