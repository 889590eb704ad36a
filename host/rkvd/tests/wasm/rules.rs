//! What the engine's fingerprint promises. A failure here after an update of wasmtime means that the
//! new version computes something else: nodes of both versions would differ.
//!
//! Other rules are held by `zero_divided_by_zero_gives_the_canonical_nan` (instances), by `refusals`, and by
//! `interpreter`.

use crate::kit::{LIMITS, entries, with_instance};

/// Every kind of operator, some in a loop.
const OPERATORS: &str = "
    (local.set $area (i32.const 100))
    (loop $again
      (i64.store (i32.const 4096) (i64.mul (i64.load (i32.const 4096)) (i64.const 31)))
      (f64.store (i32.const 4104) (f64.sqrt (f64.add (f64.const 2) (f64.load (i32.const 4104)))))
      (i32.store8 (i32.const 4112) (i32.popcnt (i32.rotl (local.get $area) (i32.const 3))))
      (if (i32.and (local.get $area) (i32.const 1))
        (then (drop (select (i32.const 1) (i32.const 2) (local.get $area))))
        (else (drop (i32.div_u (i32.const 77) (local.get $area)))))
      (memory.fill (i32.const 5000) (i32.const 7) (i32.const 100))
      (memory.copy (i32.const 5200) (i32.const 5000) (i32.const 100))
      (drop (call $list (i32.const 1) (i32.const 4)))
      (local.set $area (i32.sub (local.get $area) (i32.const 1)))
      (br_if $again (local.get $area)))
    (drop (memory.grow (i32.const 1)))
    (drop (memory.size))";

#[test]
fn the_fuel_cost_of_wasm_operators_matches_the_pinned_value() {
    let burnt = with_instance(&[("apply", OPERATORS)], &LIMITS, |instance| {
        let before = instance.fuel_burnt();
        let applied = instance.apply(&entries(&[b"x"]));
        assert_eq!(applied.map(|outcomes| outcomes.len()), Ok(1));
        instance.fuel_burnt() - before
    });
    assert_eq!(burnt, 28_227);
}
