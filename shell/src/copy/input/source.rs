//! The text of a file or of standard input, after decompression and decoding.
//!
//! Files are read on the shell's own thread, which runs the COPY.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use encoding_rs::{Encoding, UTF_8};
use flate2::bufread::MultiGzDecoder;

use super::CHUNK;
use super::standard::Standard;
use crate::common::text::{InvalidText, TextDecoder};
use crate::copy::CopyError;
use crate::copy::encoding::binary_format;
use crate::copy::error::of_file;
use crate::copy::frontier::FilePosition;

/// The first bytes of a gzip file.
const GZIP: &[u8] = b"\x1f\x8b";

/// A stream of text.
pub(super) struct Source {
    path: PathBuf,
    bytes: Bytes,
    /// The file, if it is a regular one, which can be read again.
    regular: Option<Arc<File>>,
    is_compressed: bool,
    /// The value of ENCODING.
    named: Option<&'static Encoding>,
    /// The encoding and the length of the byte order mark.
    mark: Option<(&'static Encoding, usize)>,
    decoder: TextDecoder,
    /// Whether the bytes are passed on as they are, because some fields are not text.
    pub(super) has_blobs: bool,
    /// The latest chunk, before and after decoding.
    chunk: (Vec<u8>, String),
    progress: Progress,
    /// The last byte so far that is not white space.
    last_sign: Option<u8>,
}

enum Bytes {
    File(Box<dyn Read + Send>),
    Standard(Standard),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    Unread,
    Reading,
    Ended,
    /// Reading must not continue behind invalid bytes.
    Invalid(InvalidText),
}

impl Source {
    pub(super) fn of_file(path: &Path) -> Result<Self, CopyError> {
        let file = File::open(path).map_err(of_file(path))?;
        if file.metadata().map_err(of_file(path))?.is_file() {
            return Self::of_regular(path, Arc::new(file));
        }
        let (reader, _) = decompressed(file).map_err(of_file(path))?;
        Ok(Self::new(path, Bytes::File(reader)))
    }

    pub(super) fn standard() -> Result<Self, CopyError> {
        let path = Path::new("standard input");
        Ok(Self::new(path, Bytes::Standard(Standard::start().map_err(of_file(path))?)))
    }

    fn of_regular(path: &Path, file: Arc<File>) -> Result<Self, CopyError> {
        let start = Cursor { file: Arc::clone(&file), offset: 0 };
        let (reader, is_compressed) = decompressed(start).map_err(of_file(path))?;
        Ok(Self { regular: Some(file), is_compressed, ..Self::new(path, Bytes::File(reader)) })
    }

    fn new(path: &Path, bytes: Bytes) -> Self {
        Self {
            path: path.to_owned(),
            bytes,
            regular: None,
            is_compressed: false,
            named: None,
            mark: None,
            decoder: TextDecoder::new(None),
            has_blobs: false,
            chunk: (Vec::new(), String::new()),
            progress: Progress::Unread,
            last_sign: None,
        }
    }

    /// Sets the encoding of an unread source. A byte order mark overrides it.
    pub(super) fn set_encoding(&mut self, named: Option<&'static Encoding>) {
        self.named = named;
        self.decoder = TextDecoder::new(named);
    }

    pub(super) fn name(&self) -> String {
        self.path.display().to_string()
    }

    pub(super) fn is_standard(&self) -> bool {
        matches!(self.bytes, Bytes::Standard(_))
    }

    pub(super) fn is_end(&self) -> bool {
        self.progress == Progress::Ended
    }

    pub(super) fn last_sign(&self) -> Option<u8> {
        self.last_sign
    }

    /// Returns the length of a regular file.
    pub(super) fn len(&self) -> Option<u64> {
        self.regular.as_ref()?.metadata().ok().map(|file| file.len())
    }

    /// Returns the position of the first character, once a chunk has been read.
    ///
    /// Positions are offsets in a file of plain UTF-8, and otherwise offsets in the text.
    pub(super) fn start(&self) -> u64 {
        self.mark.filter(|_| self.is_plain()).map_or(0, |(_, len)| len as u64)
    }

    fn is_plain(&self) -> bool {
        let encoding = self.mark.map(|(encoding, _)| encoding).or(self.named);
        !self.is_compressed && encoding.is_none_or(|it| it == UTF_8)
    }

    /// Returns a second source for a regular file, at its start.
    pub(super) fn again(&self) -> Result<Option<Self>, CopyError> {
        let Some(file) = &self.regular else { return Ok(None) };
        let mut source = Self::of_regular(&self.path, Arc::clone(file))?;
        source.set_encoding(self.named);
        source.has_blobs = self.has_blobs;
        Ok(Some(source))
    }

    /// Moves towards a position of a regular file, and returns how much text remains before it.
    pub(super) fn seek(&mut self, spot: FilePosition) -> Result<u64, CopyError> {
        if let Some(file) = self.regular.as_ref().filter(|_| self.is_plain()) {
            let offset = spot.bytes.max(self.start());
            self.bytes = Bytes::File(Box::new(Cursor { file: Arc::clone(file), offset }));
            self.decoder = TextDecoder::after_lines(spot.lines);
            self.progress = Progress::Reading;
            return Ok(0);
        }
        let unseekable = || of_file(&self.path)(io::ErrorKind::NotSeekable.into());
        *self = Self { mark: self.mark, ..self.again()?.ok_or_else(unseekable)? };
        Ok(spot.bytes)
    }

    /// Reads about `wanted` bytes, and returns their text. This method is cancel-safe.
    pub(super) async fn read(&mut self, wanted: usize) -> Result<&[u8], CopyError> {
        match self.progress {
            Progress::Ended => return Ok(&[]),
            Progress::Invalid(error) => return Err(self.invalid(error)),
            Progress::Unread | Progress::Reading => {}
        }
        let (bytes, text) = &mut self.chunk;
        bytes.clear();
        text.clear();
        let read = match &mut self.bytes {
            Bytes::File(reader) => reader.take(wanted as u64).read_to_end(bytes),
            Bytes::Standard(standard) => standard.read(bytes).await,
        };
        let is_last = read.map_err(of_file(&self.path))? == 0;
        if self.progress == Progress::Unread {
            if let Some(format) = binary_format(bytes) {
                return Err(CopyError::Binary { file: self.name(), format });
            }
            self.mark = Encoding::for_bom(bytes);
        }
        if self.has_blobs && self.mark.is_none() {
            self.progress = if is_last { Progress::Ended } else { Progress::Reading };
            return Ok(&self.chunk.0);
        }
        if let Err(error) = self.decoder.decode(bytes, is_last, text) {
            self.progress = Progress::Invalid(error);
            return Err(self.invalid(error));
        }
        self.progress = if is_last { Progress::Ended } else { Progress::Reading };
        let text = self.chunk.1.as_bytes();
        self.last_sign = text.trim_ascii_end().last().copied().or(self.last_sign);
        Ok(text)
    }

    fn invalid(&self, error: InvalidText) -> CopyError {
        CopyError::Encoding { file: self.name(), error, has_mark: self.mark.is_some() }
    }
}

impl std::fmt::Debug for Source {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "Source({})", self.path.display())
    }
}

/// Returns the content of a stream, and whether it was compressed. The first bytes decide.
pub(super) fn decompressed(
    stream: impl Read + Send + 'static,
) -> io::Result<(Box<dyn Read + Send>, bool)> {
    let mut stream = BufReader::with_capacity(CHUNK, stream);
    let start = stream.fill_buf()?;
    if start.is_empty() {
        Ok((Box::new(io::empty()), false)) // A terminal reports its end only once.
    } else if start.starts_with(GZIP) {
        Ok((Box::new(Gzip(MultiGzDecoder::new(stream))), true))
    } else {
        Ok((Box::new(stream), false))
    }
}

/// A decompressor whose errors say that they are about gzip.
struct Gzip<R>(MultiGzDecoder<BufReader<R>>);

impl<R: Read> Read for Gzip<R> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        self.0.read(to).map_err(|error| match error.raw_os_error() {
            Some(_) => error,
            None => io::Error::other(format!("the gzip data is truncated or damaged: {error}")),
        })
    }
}

/// Reads a regular file without moving its other readers.
struct Cursor {
    file: Arc<File>,
    offset: u64,
}

impl Read for Cursor {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let len = self.file.read_at(to, self.offset)?;
        self.offset += len as u64;
        Ok(len)
    }
}
