//! The guests of this workspace that only tests need.

macro_rules! guests {
    ($($name:ident: $package:literal,)*) => {$(
        pub(crate) fn $name() -> Vec<u8> {
            rkv_guest_tools::guest($package)
        }
    )*};
}

guests! {
    faulty: "rkv-faulty",
    lock: "rkv-example-lock",
    quota: "rkv-quota-memory",
    rate_limiter: "rkv-rate-limiter",
}
