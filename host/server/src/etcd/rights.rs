//! The right that each method of etcd's API requires, apart from key permissions.

use rkv_auth::Right;

use crate::access::Needs;

/// The right that a method requires. Methods that are not listed require root.
pub(super) fn of_method(path: &str) -> Needs {
    match path.trim_start_matches('/').split_once('/') {
        Some((
            "etcdserverpb.KV" | "etcdserverpb.Lease" | "v3lockpb.Lock" | "v3electionpb.Election",
            _,
        )) => Needs::Keys,
        Some(("etcdserverpb.Auth", "Authenticate" | "AuthStatus")) => Needs::Nothing,
        // As in etcd, anyone can open the stream, and each watch in it is checked.
        Some(("etcdserverpb.Watch", _)) => Needs::Nothing,
        // The handlers check that the caller asks about its own user or role.
        Some(("etcdserverpb.Auth", "UserGet" | "RoleGet")) => Needs::User,
        Some(("etcdserverpb.Cluster", "MemberList")) => Needs::MemberList,
        Some(("etcdserverpb.Cluster", _)) => Needs::Right(Right::Members),
        // The handler requires root for every alarm action except `Get`.
        Some(("etcdserverpb.Maintenance", "Status" | "Alarm")) => Needs::User,
        Some(("etcdserverpb.Maintenance", "MoveLeader")) => Needs::Right(Right::Members),
        Some((service, _)) if service.starts_with("grpc.") => Needs::Nothing,
        _ => Needs::Root,
    }
}

#[cfg(test)]
mod tests {
    use rkv_etcd_api::SERVICES;

    use super::*;

    #[test]
    fn only_the_authenticate_authstatus_and_watch_rpcs_need_no_credentials() {
        let methods = SERVICES.services().flat_map(|service| {
            let methods: Vec<_> = service.methods().collect();
            methods.into_iter().map(move |method| {
                let path = format!("/{}/{}", service.full_name(), method.name());
                (of_method(&path), path)
            })
        });
        let open = methods.filter(|(needs, _)| *needs == Needs::Nothing);
        let mut open: Vec<String> = open.map(|(_, path)| path).collect();
        open.sort_unstable();
        let expected = ["Auth/AuthStatus", "Auth/Authenticate", "Watch/Watch"];
        assert_eq!(open, expected.map(|name| format!("/etcdserverpb.{name}")));
    }
}
