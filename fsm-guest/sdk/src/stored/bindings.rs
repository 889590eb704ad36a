//! The Rust side of `wit/stored/stored.wit`, as wit-bindgen writes it.

#![allow(
    unsafe_code,
    missing_docs,
    missing_debug_implementations,
    unreachable_pub,
    clippy::allow_attributes_without_reason,
    reason = "generated code: raw memory of the canonical ABI, documented in the WIT"
)]

wit_bindgen::generate!({
    path: ["../../wit", "../../wit/stored"],
    world: "rkv:stored/stored",
    with: {
        "rkv:fsm/types@0.2.0": crate::bindings::rkv::fsm::types,
        "rkv:fsm/log@0.2.0": crate::bindings::rkv::fsm::log,
    },
    additional_derives: [PartialEq, Eq],
    pub_export_macro: true,
    export_macro_name: "export_stored_component",
});

/// The exports of the world `rule`.
pub mod rule {
    wit_bindgen::generate!({
        path: ["../../wit", "../../wit/stored"],
        inline: "package rkv:sdk-rule; world with-checks { export rkv:stored/checks@0.1.0; }",
        world: "rkv:sdk-rule/with-checks",
        with: { "rkv:fsm/types@0.2.0": crate::bindings::rkv::fsm::types },
        additional_derives: [PartialEq, Eq],
        pub_export_macro: true,
        export_macro_name: "export_rule_component",
    });
}

/// The import through which a store reports its changes.
#[cfg(target_arch = "wasm32")]
pub mod ruled {
    wit_bindgen::generate!({ path: ["../../wit", "../../wit/stored"], world: "rkv:stored/ruled" });
}

/// The exports that the world `portable` adds. A component has the union of all worlds whose bindings it links.
pub mod portable {
    wit_bindgen::generate!({
        path: ["../../wit", "../../wit/stored"],
        inline: "package rkv:sdk; world with-transfer { export rkv:stored/transfer@0.1.0; }",
        world: "rkv:sdk/with-transfer",
        with: { "rkv:fsm/types@0.2.0": crate::bindings::rkv::fsm::types },
        pub_export_macro: true,
        export_macro_name: "export_transfer_component",
    });
}
