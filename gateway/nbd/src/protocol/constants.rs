//! Numbers of the NBD protocol, and the bounds this server puts on it.

pub use nacre_gateway::MAX_PAYLOAD_BYTES;

/// First eight bytes a server sends: `NBDMAGIC`.
pub const INIT_PASSWD: u64 = 0x4e42_444d_4147_4943;
/// `IHAVEOPT`: follows [`INIT_PASSWD`], and opens each client option.
pub const OPTION_MAGIC: u64 = 0x4948_4156_454f_5054;
/// Opens each of the server's replies to an option.
pub const OPTION_REPLY_MAGIC: u64 = 0x0003_e889_0455_65a9;
/// Opens a request with the compact header, whose length has 32 bits.
pub const REQUEST_MAGIC: u32 = 0x2560_9513;
/// Opens every request once extended headers are negotiated.
pub const EXTENDED_REQUEST_MAGIC: u32 = 0x21e4_1c71;
/// Opens a reply that is not cut into chunks.
pub const SIMPLE_REPLY_MAGIC: u32 = 0x6744_6698;
/// Opens each chunk of a structured reply.
pub const STRUCTURED_REPLY_MAGIC: u32 = 0x668e_33ef;
/// Opens each chunk of a reply once extended headers are negotiated.
pub const EXTENDED_REPLY_MAGIC: u32 = 0x6e8a_278c;

// Handshake flags; the client's flags have the same bits.
/// An unknown option is answered with an error, and the handshake goes on.
pub const FLAG_FIXED_NEWSTYLE: u16 = 1 << 0;
/// The answer to `OPT_EXPORT_NAME` comes without its 124 bytes of padding.
pub const FLAG_NO_ZEROES: u16 = 1 << 1;

// Transmission flags.
/// Always set: the other transmission flags have a meaning.
pub const FLAG_HAS_FLAGS: u16 = 1 << 0;
/// The export refuses writes, trims and zeroing.
pub const FLAG_READ_ONLY: u16 = 1 << 1;
/// The client may send `CMD_FLUSH`.
pub const FLAG_SEND_FLUSH: u16 = 1 << 2;
/// The client may set `CMD_FLAG_FUA`.
pub const FLAG_SEND_FUA: u16 = 1 << 3;
/// The client may send `CMD_TRIM`.
pub const FLAG_SEND_TRIM: u16 = 1 << 5;
/// The client may send `CMD_WRITE_ZEROES`.
pub const FLAG_SEND_WRITE_ZEROES: u16 = 1 << 6;
/// The client may set `CMD_FLAG_DF`; only where replies come in chunks.
pub const FLAG_SEND_DF: u16 = 1 << 7;
/// The client may use several connections: a flush on one covers the completed writes of all.
pub const FLAG_CAN_MULTI_CONN: u16 = 1 << 8;
/// The client may send `CMD_CACHE`.
pub const FLAG_SEND_CACHE: u16 = 1 << 10;
/// The client may set `CMD_FLAG_FAST_ZERO`.
pub const FLAG_SEND_FAST_ZERO: u16 = 1 << 11;

/// Chooses an export and ends the handshake, the old way: a refusal can only close the connection.
pub const OPT_EXPORT_NAME: u32 = 1;
/// The client ends the handshake without choosing an export.
pub const OPT_ABORT: u32 = 2;
/// Asks for the names of all exports.
pub const OPT_LIST: u32 = 3;
/// Asks to go on under TLS.
pub const OPT_STARTTLS: u32 = 5;
/// Asks about an export without choosing it.
pub const OPT_INFO: u32 = 6;
/// Asks about an export and chooses it: transmission begins after the acknowledgment.
pub const OPT_GO: u32 = 7;
/// Asks for replies in chunks, which can tell of holes and carry an error's message.
pub const OPT_STRUCTURED_REPLY: u32 = 8;
/// Asks which metadata contexts an export has.
pub const OPT_LIST_META_CONTEXT: u32 = 9;
/// Selects the metadata contexts that `CMD_BLOCK_STATUS` will report.
pub const OPT_SET_META_CONTEXT: u32 = 10;
/// Asks for headers with lengths of 64 bits; replies then always come in chunks.
pub const OPT_EXTENDED_HEADERS: u32 = 11;

/// The option is accepted, and no more replies to it follow.
pub const REP_ACK: u32 = 1;
/// One export, in the answer to `OPT_LIST`.
pub const REP_SERVER: u32 = 2;
/// One fact about an export; an `INFO_` value says which.
pub const REP_INFO: u32 = 3;
/// One metadata context, with its id and name.
pub const REP_META_CONTEXT: u32 = 4;
/// The server does not know the option, or does not support it.
pub const REP_ERR_UNSUP: u32 = (1 << 31) + 1;
/// The server understands the option, and does not allow it.
pub const REP_ERR_POLICY: u32 = (1 << 31) + 2;
/// The option's data is malformed, or the option is out of place.
pub const REP_ERR_INVALID: u32 = (1 << 31) + 3;
/// The server accepts the option only after `OPT_STARTTLS`.
pub const REP_ERR_TLS_REQD: u32 = (1 << 31) + 5;
/// The export that the option names is not available.
pub const REP_ERR_UNKNOWN: u32 = (1 << 31) + 6;
/// The server is stopping.
pub const REP_ERR_SHUTDOWN: u32 = (1 << 31) + 7;
/// The export needs aligned requests, and the client has not asked for `INFO_BLOCK_SIZE`.
pub const REP_ERR_BLOCK_SIZE_REQD: u32 = (1 << 31) + 8;
/// The option's data is longer than the server takes.
pub const REP_ERR_TOO_BIG: u32 = (1 << 31) + 9;
/// The option does not go together with extended headers, which are negotiated or required.
pub const REP_ERR_EXT_HEADER_REQD: u32 = (1 << 31) + 10;

/// The export's size in bytes and its transmission flags; sent whether asked for or not.
pub const INFO_EXPORT: u16 = 0;
/// The export's own name, which may differ from the one that was asked for.
pub const INFO_NAME: u16 = 1;
/// A text about the export, for people.
pub const INFO_DESCRIPTION: u16 = 2;
/// The least, the preferred and the largest size of requests.
pub const INFO_BLOCK_SIZE: u16 = 3;

/// Asks for the bytes of a range.
pub const CMD_READ: u16 = 0;
/// Writes the bytes that follow the header.
pub const CMD_WRITE: u16 = 1;
/// The client leaves: what is under way is finished, and this request gets no reply.
pub const CMD_DISC: u16 = 2;
/// Makes durable every write that was answered before.
pub const CMD_FLUSH: u16 = 3;
/// Drops a range that the client no longer needs; it may read back as anything.
pub const CMD_TRIM: u16 = 4;
/// A hint that a range will be read soon.
pub const CMD_CACHE: u16 = 5;
/// Makes a range read as zeroes, without sending them.
pub const CMD_WRITE_ZEROES: u16 = 6;
/// Asks which parts of a range are allocated, and which read as zeroes.
pub const CMD_BLOCK_STATUS: u16 = 7;

/// Force unit access: the reply waits until the change is durable.
pub const CMD_FLAG_FUA: u16 = 1 << 0;
/// With `CMD_WRITE_ZEROES`: the range's space stays provisioned.
pub const CMD_FLAG_NO_HOLE: u16 = 1 << 1;
/// With `CMD_READ`, "don't fragment": the data comes in a single chunk.
pub const CMD_FLAG_DF: u16 = 1 << 2;
/// With `CMD_BLOCK_STATUS`: one extent only, no longer than the range.
pub const CMD_FLAG_REQ_ONE: u16 = 1 << 3;
/// With `CMD_WRITE_ZEROES`: fail at once unless that is faster than writing zeroes.
pub const CMD_FLAG_FAST_ZERO: u16 = 1 << 4;
/// With extended headers: the length counts bytes that follow the header.
pub const CMD_FLAG_PAYLOAD_LEN: u16 = 1 << 5;

/// Marks the last chunk of a reply.
pub const REPLY_FLAG_DONE: u16 = 1 << 0;
/// A chunk without payload, which only ends a reply.
pub const REPLY_TYPE_NONE: u16 = 0;
/// A chunk of a read: an offset, and the data there.
pub const REPLY_TYPE_OFFSET_DATA: u16 = 1;
/// A chunk of a read: an offset, and how many bytes there are zeroes.
pub const REPLY_TYPE_OFFSET_HOLE: u16 = 2;
/// A chunk with the extents of one metadata context; lengths have 32 bits.
pub const REPLY_TYPE_BLOCK_STATUS: u16 = 5;
/// A chunk with extents whose lengths have 64 bits, for extended headers.
pub const REPLY_TYPE_BLOCK_STATUS_EXT: u16 = 6;
/// A chunk that fails the request: an error code and a message.
pub const REPLY_TYPE_ERROR: u16 = (1 << 15) + 1;

/// In `base:allocation`: the extent takes no space.
pub const STATE_HOLE: u32 = 1 << 0;
/// In `base:allocation`: the extent reads as zeroes.
pub const STATE_ZERO: u32 = 1 << 1;

/// The one metadata context there is.
pub const BASE_ALLOCATION: &str = "base:allocation";
/// The number we give it; any would do, as clients treat it as opaque.
pub const BASE_ALLOCATION_ID: u32 = 1;

/// Longest string anywhere in the protocol, by the document.
pub const MAX_STRING_BYTES: usize = 4096;
/// Longest option data we keep: an export name, and room for queries. A longer one is skipped and
/// refused as too big.
pub const MAX_OPTION_BYTES: usize = 32 << 10;
/// Longest option data or write payload we skip to stay in step with a client that sent too much.
/// Beyond it the connection is closed: reading on would be working for an attacker.
pub const MAX_SKIP_BYTES: u64 = 256 << 20;
/// Options in one handshake. A real client sends about six.
pub const MAX_OPTIONS: usize = 1024;
/// Extents in one block status reply; clients ask again for the rest. The document allows 2^20,
/// this keeps a reply within 64 KiB.
pub const MAX_EXTENTS: usize = 4096;
