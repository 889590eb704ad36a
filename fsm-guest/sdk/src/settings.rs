//! The settings of a machine or a rule, which the host passes as WASI's environment.

/// The value of a setting, as given with `--set NAME=VALUE`. In a native test, the environment variable of that name.
#[must_use]
pub fn setting(name: &str) -> Option<String> {
    #[cfg(target_arch = "wasm32")]
    return all().get(name).cloned();
    #[cfg(not(target_arch = "wasm32"))]
    std::env::var(name).ok()
}

/// Other settings always get a new instance, so they are read once.
#[cfg(target_arch = "wasm32")]
pub(crate) fn all() -> &'static std::collections::BTreeMap<String, String> {
    static ALL: std::sync::OnceLock<std::collections::BTreeMap<String, String>> =
        std::sync::OnceLock::new();
    ALL.get_or_init(|| {
        bindings::wasi::cli::environment::get_environment()
            .into_iter()
            .collect()
    })
}

#[cfg(target_arch = "wasm32")]
mod bindings {
    #![allow(
        unsafe_code,
        unreachable_pub,
        clippy::allow_attributes_without_reason,
        reason = "generated code: raw memory of the canonical ABI"
    )]

    wit_bindgen::generate!({
        inline: "
            package wasi:cli@0.2.0;
            interface environment { get-environment: func() -> list<tuple<string, string>>; }
            world with-environment { import environment; }
        ",
    });
}
