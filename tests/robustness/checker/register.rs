//! The model of one key, which has a value or none.

/// Nanoseconds since the run began.
pub(crate) type Timestamp = u64;

/// A value. All writes of a history have different values.
pub(crate) type Value = u64;

/// An operation on one key, with its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Call {
    /// Writes a value.
    Put(Value),
    /// Replaced the value, which was the expected one.
    Swap {
        expected: Option<Value>,
        value: Value,
    },
    /// Removes the value.
    Delete,
    /// Returned this value, or that there is none.
    Get(Option<Value>),
    /// Returned whether there is a value, but not which.
    Exists(bool),
}

impl Call {
    pub(crate) fn is_read(self) -> bool {
        matches!(self, Self::Get(_) | Self::Exists(_))
    }

    /// The previous value, if the call's result depends on it.
    pub(crate) fn seen(self) -> Option<Value> {
        match self {
            Self::Get(seen) | Self::Swap { expected: seen, .. } => seen,
            _ => None,
        }
    }

    /// The value that the call writes.
    pub(crate) fn written(self) -> Option<Value> {
        match self {
            Self::Put(value) | Self::Swap { value, .. } => Some(value),
            _ => None,
        }
    }

    /// The state after this call, or `None` if the result is impossible in `state`.
    pub(crate) fn step(self, state: Option<Value>) -> Option<Option<Value>> {
        match self {
            Self::Put(value) => Some(Some(value)),
            Self::Swap { expected, value } => (expected == state).then_some(Some(value)),
            Self::Delete => Some(None),
            Self::Get(seen) => (seen == state).then_some(state),
            Self::Exists(seen) => (seen == state.is_some()).then_some(state),
        }
    }
}

/// An operation with its start and end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Event {
    /// It took effect at or after this time.
    pub(crate) invoked: Timestamp,
    /// It took effect at or before this time. `None`: the outcome is unknown, so it took effect at
    /// any time after its start, or never.
    pub(crate) returned: Option<Timestamp>,
    pub(crate) call: Call,
}

impl Event {
    /// The latest time at which it can have taken effect.
    pub(crate) fn deadline(&self) -> Timestamp {
        self.returned.unwrap_or(Timestamp::MAX)
    }
}
