//! A range of IP addresses.

use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;

/// A network such as `10.0.0.0/8`, or one address.
#[derive(Debug, Clone, Copy)]
pub struct Network(IpNet);

impl Network {
    /// Whether the address is in this network. An IPv4 address equals its form in IPv6.
    pub fn contains(&self, address: IpAddr) -> bool {
        let address = match (self.0, address) {
            (IpNet::V4(_), _) => address.to_canonical(),
            (IpNet::V6(_), IpAddr::V4(v4)) => v4.to_ipv6_mapped().into(),
            (IpNet::V6(_), IpAddr::V6(_)) => address,
        };
        self.0.contains(&address)
    }
}

impl FromStr for Network {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const FORM: &str = "write an IP address, or a network such as 10.0.0.0/8";
        // ipnet's own parser accepts leading zeros, which other programs read as octal.
        let (address, prefix) = text.split_once('/').unzip();
        let address: IpAddr = address.unwrap_or(text).parse().map_err(|_| FORM)?;
        let network = prefix.map_or(Some(address.into()), |prefix| {
            IpNet::new(address, prefix.parse().ok()?).ok()
        });
        network.map(Self).ok_or(FORM)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_contains_the_addresses_with_its_prefix() {
        for (network, address, is_inside) in [
            ("10.0.0.0/8", "10.255.0.1", true),
            ("10.0.0.0/8", "::ffff:10.0.0.1", true),
            ("10.0.0.0/8", "11.0.0.1", false),
            ("10.0.0.2", "10.0.0.2", true),
            ("10.0.0.2", "10.0.0.3", false),
            ("0.0.0.0/0", "fd00::1", false),
            ("fd00::/8", "fd12::1", true),
            ("::ffff:10.0.0.0/104", "10.0.0.1", true),
        ] {
            let parsed: Network = network.parse().unwrap();
            let found = parsed.contains(address.parse().unwrap());
            assert_eq!(found, is_inside, "{address} in {network}");
        }
        for wrong in ["", "proxy", "10.0.0.0/", "10.0.0.0/33", "010.0.0.0/8"] {
            assert!(wrong.parse::<Network>().is_err(), "{wrong}");
        }
    }
}
