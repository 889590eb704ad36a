//! Assertions about what a node or a program has said.

/// Checks that a text contains each of the parts that follow it. A failure prints the text.
#[macro_export]
macro_rules! assert_contains {
    ($text:expr, $($part:expr),+ $(,)?) => {
        // Unlike `let`, this keeps the temporaries of the expression alive.
        match &$text {
            text => {
                $(assert!(text.contains($part), "no {:?} in:\n{text}", $part);)+
            }
        }
    };
}
