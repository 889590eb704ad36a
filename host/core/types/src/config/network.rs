//! A range of IP addresses.

use std::net::IpAddr;
use std::str::FromStr;

/// A network such as `10.0.0.0/8`, or one address.
#[derive(Debug, Clone, Copy)]
pub struct Network {
    bits: u128,
    /// The number of low bits in which its addresses may differ.
    free: u32,
}

fn bits_of(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(it) => it.to_ipv6_mapped().to_bits(),
        IpAddr::V6(it) => it.to_bits(),
    }
}

impl Network {
    /// Whether the address is in this network. An IPv4 address equals its form in IPv6.
    pub fn contains(&self, address: IpAddr) -> bool {
        (self.bits ^ bits_of(address)).leading_zeros() + self.free >= u128::BITS
    }
}

impl FromStr for Network {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const FORM: &str = "write an IP address, or a network such as 10.0.0.0/8";
        let parts = text.split_once('/');
        let address = parts.map_or(text, |it| it.0);
        let address: IpAddr = address.parse().map_err(|_| FORM)?;
        let width: u32 = if address.is_ipv4() { 32 } else { 128 };
        let prefix = parts.map_or(Some(width), |it| it.1.parse().ok());
        Ok(Self {
            bits: bits_of(address),
            free: prefix.and_then(|it| width.checked_sub(it)).ok_or(FORM)?,
        })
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
        ] {
            let parsed: Network = network.parse().unwrap();
            let found = parsed.contains(address.parse().unwrap());
            assert_eq!(found, is_inside, "{address} in {network}");
        }
        for wrong in ["", "proxy", "10.0.0.0/", "10.0.0.0/33"] {
            assert!(wrong.parse::<Network>().is_err(), "{wrong}");
        }
    }
}
