//! Tells the batches of an idle cluster from all others, without decoding keys and values.

use prost::Message;

use super::encoded_commands;

/// Whether a batch does nothing but log the time, and renew leases and tokens.
pub fn only_passes_time(batch: &[u8]) -> bool {
    encoded_commands(batch).all(|command| Outline::decode(command).is_ok_and(|it| it.is_renewal()))
}

/// The fields of a [`Command`](super::Command) that lead to a renewal. Decoding skips the others.
#[derive(Message)]
struct Outline {
    #[prost(message, optional, tag = "17")]
    lease_renew: Option<()>,
    #[prost(message, optional, tag = "24")]
    auth: Option<AuthOutline>,
    #[prost(message, optional, boxed, tag = "27")]
    in_keyspace: Option<Box<Outline>>,
}

#[derive(Message)]
struct AuthOutline {
    #[prost(message, optional, tag = "12")]
    renew_tokens: Option<()>,
}

impl Outline {
    fn is_renewal(&self) -> bool {
        self.lease_renew.is_some()
            || self.auth.as_ref().is_some_and(|auth| auth.renew_tokens.is_some())
            || self.in_keyspace.as_deref().is_some_and(Outline::is_renewal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::auth::{Auth, AuthOperation, RenewTokens};
    use crate::command::{
        Command, LeaseExpire, LeaseRenew, Operation, Put, begin_batch, push_command,
    };
    use crate::types::{ClusterTime, KeyspaceId, RequestId};

    fn passes_time(operations: &[&Operation], keyspace: KeyspaceId) -> bool {
        let mut batch = begin_batch(ClusterTime(5));
        for &operation in operations {
            let command = Command::new(RequestId(1), operation.clone().in_keyspace(keyspace));
            push_command(&mut batch, &command.encode_to_vec());
        }

        only_passes_time(&batch)
    }

    #[test]
    fn one_command_that_is_no_renewal_makes_a_batch_a_write() {
        let auth = |operation| Operation::Auth(Auth { operation: Some(operation) });
        let leases = Operation::LeaseRenew(LeaseRenew { ids: vec![7], ..LeaseRenew::default() });
        let tokens = auth(AuthOperation::RenewTokens(RenewTokens::default()));
        let writes = [
            Operation::Put(Put::default()),
            Operation::LeaseExpire(LeaseExpire::default()),
            auth(AuthOperation::Enable(true)),
        ];

        for keyspace in [KeyspaceId::DEFAULT, KeyspaceId(3)] {
            assert!(passes_time(&[], keyspace));
            assert!(passes_time(&[&leases, &tokens], keyspace));
            for write in &writes {
                assert!(!passes_time(&[&leases, write, &tokens], keyspace));
            }
        }
    }
}
