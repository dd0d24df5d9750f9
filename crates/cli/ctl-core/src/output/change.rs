//! How a key differs from before. The signs have colours on a terminal, unless the variable `NO_COLOR` is set.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    New,
    Changed,
    Deleted,
}

impl Change {
    pub(super) fn sign(self) -> u8 {
        match self {
            Change::New => b'+',
            Change::Changed => b'~',
            Change::Deleted => b'-',
        }
    }

    /// The sign for a terminal.
    pub(super) fn coloured(self) -> String {
        let sign = char::from(self.sign());
        if std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty()) {
            return sign.into();
        }

        let colour = match self {
            Change::New => 32,
            Change::Changed => 33,
            Change::Deleted => 31,
        };
        format!("\x1b[{colour}m{sign}\x1b[0m")
    }
}
