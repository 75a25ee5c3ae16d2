//! The start of a connection that must use TLS: the protocol's FORCEDTLS mode.
//!
//! Only the client's flags outlast the plaintext, and no byte is read ahead of the TLS handshake.

use super::{Error, Handshake};
use crate::protocol::option::{ClientFlags, HandshakeError};
use crate::protocol::*;
use crate::session::SessionContext;
use tokio::net::TcpStream;
use tokio::time::timeout_at;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// Returns `None` if the client has left before any option.
pub(crate) async fn accept(
    context: &SessionContext,
    mut stream: TcpStream,
    acceptor: TlsAcceptor,
) -> Result<Option<(TlsStream<TcpStream>, ClientFlags)>, Error> {
    let handshake = Handshake::new(context, &mut stream);
    let deadline = handshake.deadline;
    let Some(flags) = handshake.until_start_tls().await? else { return Ok(None) };
    let accepted = timeout_at(deadline, acceptor.accept(stream)).await;
    let accepted = accepted.map_err(|_| Error::Timeout(context.config.handshake_timeout))?;
    Ok(Some((accepted.map_err(Error::Tls)?, flags)))
}

impl Handshake<'_, TcpStream> {
    async fn until_start_tls(mut self) -> Result<Option<ClientFlags>, Error> {
        let flags = self.greet().await?;
        for refused in 0..MAX_OPTIONS {
            let Some(header) = self.receive_header().await? else {
                return if refused == 0 { Ok(None) } else { Err(Error::Plaintext) };
            };
            self.receive_data(header).await?;
            let (kind, message) = match header.option {
                OPT_STARTTLS if header.length == 0 => {
                    self.reply(OPT_STARTTLS).ack();
                    return self.send().await.map(|()| Some(flags));
                }
                OPT_STARTTLS => (REP_ERR_INVALID, "STARTTLS takes no data"),
                OPT_ABORT => {
                    self.reply(OPT_ABORT).ack();
                    // The client need not wait for the reply.
                    let _ = self.send().await;
                    return Err(Error::Plaintext);
                }
                // This option has no error reply.
                OPT_EXPORT_NAME => return Err(Error::Plaintext),
                _ => (REP_ERR_TLS_REQD, "this server requires TLS and a client certificate"),
            };
            self.refuse(header.option, kind, message).await?;
        }
        Err(HandshakeError::TooManyOptions.into())
    }
}
