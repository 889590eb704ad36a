//! The addresses that host names last had. With them a node finds its peers while no name server answers.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use prost::Message;
use rkv_wire::{WireError, impl_wire};

/// The addresses of each host name, with the port 0.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostAddresses(pub BTreeMap<String, Vec<SocketAddr>>);

#[derive(Clone, PartialEq, Message)]
struct HostAddressesMessage {
    #[prost(message, repeated, tag = "1")]
    hosts: Vec<HostMessage>,
}

#[derive(Clone, PartialEq, Message)]
struct HostMessage {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, repeated, tag = "2")]
    addresses: Vec<String>,
}

impl_wire! { HostAddresses as HostAddressesMessage; }

impl From<&HostAddresses> for HostAddressesMessage {
    fn from(all: &HostAddresses) -> Self {
        let hosts = all.0.iter().map(|(name, addresses)| HostMessage {
            name: name.clone(),
            addresses: addresses.iter().map(ToString::to_string).collect(),
        });
        let hosts = hosts.collect();
        Self { hosts }
    }
}

impl TryFrom<HostAddressesMessage> for HostAddresses {
    type Error = WireError;

    fn try_from(message: HostAddressesMessage) -> Result<Self, WireError> {
        let mut all = BTreeMap::new();
        for HostMessage { name, addresses } in message.hosts {
            let parsed: Result<_, _> = addresses.iter().map(|address| address.parse()).collect();
            let malformed = |_| WireError::Malformed("the address of a host");
            all.insert(name, parsed.map_err(malformed)?);
        }
        Ok(Self(all))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Database;

    #[test]
    fn ipv4_and_ipv6_addresses_survive_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Database::open(folder.path().join("node.redb")).unwrap();
        assert_eq!(open().host_addresses().unwrap(), HostAddresses::default());
        let addresses = ["10.0.0.2:0", "[fe80::1%3]:0"].map(|text| text.parse().unwrap());
        let all = HostAddresses([("node-2".to_owned(), addresses.to_vec())].into());
        open().set_host_addresses(&all).unwrap();
        assert_eq!(open().host_addresses().unwrap(), all);
    }
}
