//! Accepts an `:authority` that is not `host:port`, as some clients of etcd send it.
//!
//! | client | `:authority` |
//! |---|---|
//! | 3.4, `Status` and other calls to one member | the endpoint as configured: `http://10.0.0.1:2379` |
//! | 3.5.0, all calls (Kubernetes 1.22) | `#initially=[http://10.0.0.1:2379]` |
//! | gRPC's C core, with several addresses | `10.0.0.1:2379,10.0.0.2:2379` |
//! | the same, with a Unix socket | `run%2Fetcd.sock` |
//! | all others | `10.0.0.1:2379` |
//!
//! etcd does not read it. The HTTP/2 library here does, and refuses the request without asking anybody. So the header
//! is renamed on its way from the socket to the library: `host` may hold any text.
//!
//! ```text
//! 83        86         45 97 60a9…   41 90 9d29…              5f 8b 1d75…
//! :method   :scheme    :path …       :authority http://…      content-type …
//!                                    66 90 9d29…
//!                                    host http://…
//! ```
//!
//! In the compressed form (RFC 7541) both names are an index into a fixed table, so one byte changes and no length.
//! Both sides keep a table of earlier headers. Here its entry is shorter by the difference of the names, so that the
//! library keeps each entry at least as long as the client refers to it.
//!
//! `host` is no pseudo-header, and none may follow it. Clients in Go send `:authority` as the
//! fourth and last one. The C core sends it earlier, but without Huffman's code. There the text is
//! overwritten with `-` from its first `,`, `%` or `/`.
//!
//! Requests after the first refer to the table, until the client has to send the text again: the
//! connection is followed for as long as its authority may need it.

use super::frames::{FrameHead, FrameSplitter, HEADERS, PADDED, Piece};

/// A flag of the frame that begins a request: a priority comes before the headers.
const PRIORITY: u8 = 0x20;

/// The pseudo-headers before `:authority`: `:method`, `:scheme`, `:path`.
const HEADERS_BEFORE: u8 = 3;
/// A header with a value of its own that both sides add to their tables; the name is number 1 of the fixed table.
const AUTHORITY: u8 = 0x41;
/// The same with number 38.
const HOST: u8 = 0x66;
const AUTHORITY_NUMBER: u32 = 1;
const AUTHORITY_NAME: &[u8] = b":authority";
/// The bit of a length which says that the text is Huffman-coded.
const HUFFMAN: u8 = 0x80;
/// The bits of a length that its first byte holds.
const LENGTH_BITS: u32 = 7;
/// More bits than any number here needs.
const SHIFT_MAX: u32 = 21;

/// Follows the bytes of a client to the authority of each request.
#[derive(Debug, Default)]
pub struct Frames {
    splitter: FrameSplitter,
    /// `None` in a frame, or the rest of one, that needs no look.
    headers: Option<Headers>,
    /// An authority began as only those do that the library may refuse.
    must_follow: bool,
}

impl Frames {
    /// Renames the authorities in these bytes, which follow those of the last call. `false`: no later ones need it.
    pub fn rewrite(&mut self, mut rest: &mut [u8]) -> bool {
        while let Some((piece, count)) = self.splitter.next(rest) {
            let bytes;
            (bytes, rest) = rest.split_at_mut(count);
            match (piece, &mut self.headers) {
                (Piece::Http1, _) => return false,
                (Piece::Head(FrameHead { kind, flags, .. }), headers) => {
                    let is_plain = kind == HEADERS && flags & (PADDED | PRIORITY) == 0;
                    *headers = is_plain.then(Headers::default);
                }
                (Piece::Payload { is_last }, Some(headers)) => {
                    let mut steps = bytes.iter_mut().map(|byte| headers.read(byte));
                    let end = steps.find(|progress| *progress != Progress::Unfinished);
                    if end.is_some() || is_last {
                        self.headers = None;
                        self.must_follow |= end == Some(Progress::Authority { is_unusual: true });
                        if !self.must_follow {
                            return false;
                        }
                    }
                }
                (Piece::Payload { .. } | Piece::Incomplete, _) => {}
            }
        }
        true
    }
}

/// Reads the compressed headers of one request up to the authority.
#[derive(Debug, Default)]
struct Headers {
    count: u8,
    next: Next,
    /// Of the text that is being read.
    is_huffman: bool,
}

/// What the next byte is.
#[derive(Clone, Copy, Debug, Default)]
enum Next {
    #[default]
    Header,
    /// More of a number: its bits so far and where the next ones belong.
    Number {
        of: Number,
        sum: u32,
        shift: u32,
    },
    Length {
        of: Text,
    },
    Text {
        of: Text,
        left: u32,
    },
}

#[derive(Clone, Copy, Debug)]
enum Number {
    /// Stands for a whole header, or is the size of the table.
    Alone {
        is_header: bool,
    },
    /// The name of a header whose value follows; 0 if the name follows as well.
    Name,
    LengthOf(Text),
}

#[derive(Clone, Copy, Debug)]
enum Text {
    /// It is that of the authority, as far as it has been read.
    AuthorityName,
    Name,
    Value,
    Renamed,
    Authority(Part),
}

/// Where a byte is in an authority that keeps its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Valid,
    /// An address of IPv6, whose zone begins with `%`.
    InBrackets,
    Overwritten,
}

impl Part {
    fn at(self, byte: u8) -> Part {
        match (self, byte) {
            (Part::Valid, b'[') => Part::InBrackets,
            (Part::InBrackets, b']') => Part::Valid,
            (Part::Valid, b',' | b'%' | b'/') => Part::Overwritten,
            _ => self,
        }
    }
}

/// How far the headers of a request have been read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Unfinished,
    /// The authority was found.
    Authority {
        is_unusual: bool,
    },
    /// There is none that can be changed.
    NotFound,
}

impl Headers {
    fn read(&mut self, byte: &mut u8) -> Progress {
        match self.next {
            Next::Header if self.count == HEADERS_BEFORE && *byte == AUTHORITY => {
                *byte = HOST;
                self.next = Next::Length { of: Text::Renamed };
            }
            Next::Header if self.count > HEADERS_BEFORE => return Progress::NotFound,
            // The first bits tell the form of a header, the rest begin a number.
            Next::Header => match *byte {
                0x80.. => self.begin_number(Number::Alone { is_header: true }, *byte, 7),
                0x40.. => self.begin_number(Number::Name, *byte, 6),
                0x20.. => self.begin_number(Number::Alone { is_header: false }, *byte, 5),
                _ => self.begin_number(Number::Name, *byte, 4),
            },
            Next::Length { of } => {
                self.is_huffman = *byte & HUFFMAN != 0;
                self.begin_number(Number::LengthOf(of), *byte, LENGTH_BITS);
            }
            Next::Number { shift, .. } if shift > SHIFT_MAX => return Progress::NotFound,
            Next::Number { of, sum, shift } => {
                let sum = sum + (u32::from(*byte & 0x7f) << shift);
                if *byte & 0x80 == 0 {
                    self.end_number(of, sum);
                } else {
                    self.next = Next::Number { of, sum, shift: shift + 7 };
                }
            }
            Next::Text { of: Text::Renamed, .. } => {
                return Progress::Authority { is_unusual: is_unusual(*byte) };
            }
            Next::Text { of: Text::Authority(_), .. } if self.is_huffman => {
                return Progress::NotFound;
            }
            Next::Text { of: Text::Authority(part), left } => {
                let part = part.at(*byte);
                if part == Part::Overwritten {
                    *byte = b'-';
                }
                if left == 1 {
                    return Progress::Authority { is_unusual: part == Part::Overwritten };
                }
                self.next = Next::Text { of: Text::Authority(part), left: left - 1 };
            }
            Next::Text { of: Text::AuthorityName, left }
                if *byte != AUTHORITY_NAME[AUTHORITY_NAME.len() - left as usize] =>
            {
                self.next = Next::Text { of: Text::Name, left };
                return self.read(byte);
            }
            Next::Text { of, left: 1 } => self.end_text(of),
            Next::Text { of, left } => self.next = Next::Text { of, left: left - 1 },
        }
        Progress::Unfinished
    }

    fn begin_number(&mut self, of: Number, byte: u8, bits: u32) {
        let max = (1 << bits) - 1;
        let number = u32::from(byte) & max;
        if number < max {
            self.end_number(of, number);
        } else {
            self.next = Next::Number { of, sum: max, shift: 0 };
        }
    }

    fn end_number(&mut self, of: Number, number: u32) {
        match of {
            Number::Alone { is_header } => {
                self.count = self.count.saturating_add(u8::from(is_header));
                self.next = Next::Header;
            }
            Number::Name if number == 0 => self.next = Next::Length { of: Text::Name },
            Number::Name if number == AUTHORITY_NUMBER => self.end_text(Text::AuthorityName),
            Number::Name => self.next = Next::Length { of: Text::Value },
            Number::LengthOf(Text::Name)
                if number as usize == AUTHORITY_NAME.len() && !self.is_huffman =>
            {
                self.next = Next::Text { of: Text::AuthorityName, left: number };
            }
            Number::LengthOf(text) if number == 0 => self.end_text(text),
            Number::LengthOf(text) => self.next = Next::Text { of: text, left: number },
        }
    }

    fn end_text(&mut self, of: Text) {
        match of {
            Text::Name => self.next = Next::Length { of: Text::Value },
            Text::AuthorityName => self.next = Next::Length { of: Text::Authority(Part::Valid) },
            Text::Value | Text::Renamed | Text::Authority(_) => {
                self.count = self.count.saturating_add(1);
                self.next = Next::Header;
            }
        }
    }
}

/// Whether an authority that begins with this byte may be something else than `host:port`: it begins with `ht`, `un`
/// (of `unix:`) or `#`, Huffman-coded or as text.
fn is_unusual(first_byte: u8) -> bool {
    matches!(first_byte, 0x9d | 0xb6 | 0xff | b'h' | b'u' | b'#')
}

#[cfg(test)]
mod tests;
