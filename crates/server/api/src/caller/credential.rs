//! What has proved the user of a stream or of a long wait, both of which outlive their token.

use conventions::sha256;
use state::auth::Auth;
use state::command::{Principal, User};

/// A principal that is checked again whenever users or roles change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub(crate) principal: Principal,
    /// Without one, every change of the password ends the identity.
    pub(crate) credential: Option<Credential>,
}

impl Identity {
    pub const ANONYMOUS: Identity =
        Identity { principal: Principal::Client(None), credential: None };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Credential {
    Certificate,
    /// The digest of the stored hash. Its salt tells it from the password of a later user.
    Password([u8; 32]),
}

impl Credential {
    /// The password of `user`. `None` if it has none, or if it was set after the identification.
    pub(crate) fn password(auth: &Auth, user: &User) -> Option<Credential> {
        let row = &auth.user(&user.name)?.row;
        let is_proved = row.password_revision < user.auth_revision && !row.password_hash.is_empty();

        is_proved.then(|| Credential::Password(sha256([&row.password_hash])))
    }

    /// Whether it still proves the user of this name.
    pub(crate) fn proves(self, auth: &Auth, name: &str) -> bool {
        auth.user(name).is_some_and(|user| match self {
            Credential::Certificate => true,
            Credential::Password(digest) => digest == sha256([&user.row.password_hash]),
        })
    }
}
