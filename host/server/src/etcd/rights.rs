//! The rights that the methods of etcd's API need, beside those for keys.

use rkv_auth::Right;

use crate::access::Needs;

/// What a method needs. One that is not here is for root.
pub(super) fn of_method(path: &str) -> Needs {
    match path.trim_start_matches('/').split_once('/') {
        Some((
            "etcdserverpb.KV" | "etcdserverpb.Lease" | "v3lockpb.Lock" | "v3electionpb.Election",
            _,
        )) => Needs::Keys,
        Some(("etcdserverpb.Auth", "Authenticate" | "AuthStatus")) => Needs::Nothing,
        // As in etcd, the stream opens, and each watch is checked.
        Some(("etcdserverpb.Watch", _)) => Needs::Nothing,
        // The handlers decide whose user or role it is.
        Some(("etcdserverpb.Auth", "UserGet" | "RoleGet")) => Needs::User,
        Some(("etcdserverpb.Cluster", "MemberList")) => Needs::User,
        // The handler wants root for anything but a look at the alarms.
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
    fn without_a_user_one_can_only_log_in_and_open_a_stream() {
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
