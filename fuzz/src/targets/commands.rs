//! Any batch is rejected, or can be encoded again without a change, and applied.

use bytes::Bytes;
use prost::Message;
use state::command::{begin_batch, decode_batch, push_command};

use crate::store::Store;

pub fn run(input: &[u8]) {
    let Ok((time, commands)) = decode_batch(Bytes::copy_from_slice(input)) else { return };
    let mut again = begin_batch(time);
    for command in &commands {
        push_command(&mut again, &command.encode_to_vec());
    }
    let (time_again, commands_again) = decode_batch(again.clone().freeze()).expect("written by us");
    assert_eq!((time_again, commands_again), (time, commands));
    let mut store = Store::with_history();
    // The state machine does not repeat the checks of the server, so any command is applied here.
    store.apply(again.freeze());
}
