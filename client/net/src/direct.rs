//! One command to one monitor, without a client: no map subscription, no resends, no failover.

use crate::messenger::{Messenger, MessengerConfig, MessengerEvent};
use crate::tls::{Credentials, MonAddress};
use nacre_types::{ClientId, Epoch, RequestId};
use nacre_wire::messages::{Command, CommandReply};
use nacre_wire::{Address, ErrorCode, Message, OpError, Packet};
use std::time::Duration;

/// Sends a command that changes no replicated state over a new connection, to `monitor` or else to
/// any that answers.
pub async fn ask_monitor(
    credentials: &Credentials,
    monitor: Option<&MonAddress>,
    json: String,
    timeout: Duration,
) -> Result<CommandReply, OpError> {
    let messenger = Messenger::bind(MessengerConfig::new(credentials.clone(), None))
        .map_err(|error| OpError::new(ErrorCode::Io, error.to_string()))?;
    let to = monitor
        .cloned()
        .map_or(Address::AnyMon, |MonAddress { name, address }| Address::Mon { name, address });
    let number =
        crate::client::random().map_err(|error| OpError::new(ErrorCode::Io, error.to_string()))?;
    let request = RequestId { client: ClientId::claimed(number), seq: 1 };
    let command = Command { json, ..Command::default() };
    messenger.send(to, Packet::new(Epoch::ZERO, command).request(request));
    let result = tokio::time::timeout(timeout, reply(&messenger)).await;
    messenger.shutdown().await;
    result.unwrap_or_else(|_| Err(OpError::new(ErrorCode::TimedOut, "it does not reply")))
}

async fn reply(messenger: &Messenger) -> Result<CommandReply, OpError> {
    loop {
        let (code, message) = match messenger.next_event().await {
            MessengerEvent::Received { packet, .. } => match packet.message {
                Message::CommandReply(reply) if reply.code == ErrorCode::Ok as i32 => {
                    return Ok(reply);
                }
                Message::CommandReply(reply) => (ErrorCode::from_raw(reply.code), reply.message),
                Message::Refused(refused) => (ErrorCode::from_raw(refused.code), refused.message),
                _ => continue,
            },
            MessengerEvent::ConnectFailed { rejected: true, reason, .. } => {
                (ErrorCode::NotPermitted, reason)
            }
            MessengerEvent::ConnectFailed { reason, .. } => (ErrorCode::TimedOut, reason),
            MessengerEvent::SessionClosed { .. } => {
                (ErrorCode::TryAgain, "it closed the connection".into())
            }
            MessengerEvent::SessionOpened(_) => continue,
        };
        return Err(OpError::new(code, message));
    }
}
