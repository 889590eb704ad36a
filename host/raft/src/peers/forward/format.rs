//! The frames of the forward lane in each protocol version.

use std::io;

use bytes::BytesMut;
use futures::SinkExt;
use tokio::io::AsyncWrite;

use crate::peers::frame::{Connection, Framing, decode_message};
use crate::peers::handshake::Support;
use crate::peers::message::Envelope;
use rkv_wire::{Wire, versions};

/// How a connection carries commands and outcomes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// One command at a time. Ids are not sent, and are read as 0.
    Single,
    /// Many commands at once, with outcomes in any order.
    Multiplexed,
}

impl Format {
    /// The format of a connection with a peer that supports these versions.
    pub(crate) fn with_peer(support: &Support) -> Self {
        match support.newest_protocol >= versions::MULTIPLEXES_FORWARDS {
            true => Self::Multiplexed,
            false => Self::Single,
        }
    }

    /// Adds a message to the write buffer, whose size the caller has to limit. If the message is too long, nothing is
    /// added and the connection remains usable.
    pub(crate) fn write<S: AsyncWrite + Unpin, M: Wire>(
        self,
        connection: &mut Connection<S>,
        id: u64,
        message: M,
    ) -> io::Result<()> {
        connection.start_send_unpin(match self {
            Self::Single => message.to_frame(),
            Self::Multiplexed => Envelope { id, message }.to_frame(),
        })
    }

    pub(crate) fn read<M: Wire>(self, frame: BytesMut) -> io::Result<Envelope<M>> {
        match self {
            Self::Single => decode_message::<M>(frame).map(|message| Envelope { id: 0, message }),
            Self::Multiplexed => decode_message(frame),
        }
    }
}
