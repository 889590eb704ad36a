//! What the compiler says about the mistakes of an author. `TRYBUILD=overwrite` renews the expected texts.

#[test]
#[ignore = "needs a minute to compile"]
fn each_compile_error_points_at_its_cause_and_names_the_fix() {
    trybuild::TestCases::new().compile_fail("tests/errors/*.rs");
}
