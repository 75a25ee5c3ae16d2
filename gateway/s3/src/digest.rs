//! Checksums of content: those that a request says it has, those that are kept, and what becomes of
//! the parts' when an object is put together.

use base64_simd::STANDARD;
use crc_fast::{CrcAlgorithm, checksum_combine};
use http::HeaderMap;
use nacre_index::{Checksum as Kept, Object, SealedPart};
use s3s::crypto::{Checksum as _, Crc32, Crc32c, Crc64Nvme, Md5, Sha1, Sha256};
use s3s::{S3Result, s3_error};

/// The checksums that S3 knows beside the MD5 of an ETag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Algorithm {
    Crc32,
    Crc32c,
    Crc64Nvme,
    Sha1,
    Sha256,
}

use Algorithm::*;

impl Algorithm {
    const ALL: [Algorithm; 5] = [Crc32, Crc32c, Crc64Nvme, Sha1, Sha256];

    /// As in `x-amz-checksum-NAME`.
    pub fn name(self) -> &'static str {
        match self {
            Crc32 => "crc32",
            Crc32c => "crc32c",
            Crc64Nvme => "crc64nvme",
            Sha1 => "sha1",
            Sha256 => "sha256",
        }
    }

    /// The algorithm of that name, in capitals or not; `None` if S3 has no such one.
    pub fn parse(name: &str) -> Option<Algorithm> {
        Algorithm::ALL.into_iter().find(|algorithm| algorithm.name().eq_ignore_ascii_case(name))
    }

    /// The checksum of no bytes.
    pub fn of_nothing(self) -> String {
        self.start().finish()
    }

    /// The algorithm that a header names, if the request has it.
    pub fn named(headers: &HeaderMap, header: &str) -> S3Result<Option<Algorithm>> {
        let known = |name: String| Algorithm::parse(&name).ok_or_else(|| unsupported(&name));
        crate::describe::value(headers, header).map(known).transpose()
    }

    fn start(self) -> Hasher {
        match self {
            Crc32 => Hasher::Crc32(s3s::crypto::Crc32::new()),
            Crc32c => Hasher::Crc32c(s3s::crypto::Crc32c::new()),
            Crc64Nvme => Hasher::Crc64Nvme(s3s::crypto::Crc64Nvme::new()),
            Sha1 => Hasher::Sha1(s3s::crypto::Sha1::new()),
            Sha256 => Hasher::Sha256(s3s::crypto::Sha256::new()),
        }
    }

    /// Checksums that can be joined without the bytes.
    fn crc(self) -> Option<CrcAlgorithm> {
        match self {
            Crc32 => Some(CrcAlgorithm::Crc32IsoHdlc),
            Crc32c => Some(CrcAlgorithm::Crc32Iscsi),
            Crc64Nvme => Some(CrcAlgorithm::Crc64Nvme),
            Sha1 | Sha256 => None,
        }
    }
}

fn unsupported(name: &str) -> s3s::S3Error {
    s3_error!(
        InvalidRequest,
        "the checksum '{name}' is not supported: use CRC32, CRC32C, CRC64NVME, SHA1 or SHA256"
    )
}

enum Hasher {
    Crc32(Crc32),
    Crc32c(Crc32c),
    Crc64Nvme(Crc64Nvme),
    Sha1(Sha1),
    Sha256(Sha256),
}

impl Hasher {
    fn update(&mut self, bytes: &[u8]) {
        match self {
            Hasher::Crc32(hasher) => hasher.update(bytes),
            Hasher::Crc32c(hasher) => hasher.update(bytes),
            Hasher::Crc64Nvme(hasher) => hasher.update(bytes),
            Hasher::Sha1(hasher) => hasher.update(bytes),
            Hasher::Sha256(hasher) => hasher.update(bytes),
        }
    }

    fn finish(self) -> String {
        match self {
            Hasher::Crc32(hasher) => STANDARD.encode_to_string(hasher.finalize()),
            Hasher::Crc32c(hasher) => STANDARD.encode_to_string(hasher.finalize()),
            Hasher::Crc64Nvme(hasher) => STANDARD.encode_to_string(hasher.finalize()),
            Hasher::Sha1(hasher) => STANDARD.encode_to_string(hasher.finalize()),
            Hasher::Sha256(hasher) => STANDARD.encode_to_string(hasher.finalize()),
        }
    }
}

/// What a request says of its body.
#[derive(Clone, Default, Debug)]
pub struct Expected {
    md5: Option<String>,
    /// The checksum itself, unless it comes behind the body.
    checksum: Option<(Algorithm, Option<String>)>,
    /// The request asks for this kind, with or without giving a value.
    named: Option<Algorithm>,
}

impl Expected {
    /// Reads `Content-MD5`, and the checksum that a header gives or `x-amz-trailer` announces. A
    /// malformed MD5, or more than one checksum, is refused.
    pub fn of(headers: &HeaderMap) -> S3Result<Expected> {
        let text = |name: &str| crate::describe::value(headers, name);
        let md5 = text("content-md5");
        let is_digest =
            |md5: &String| STANDARD.decode_to_vec(md5).is_ok_and(|digest| digest.len() == 16);
        if !md5.iter().all(is_digest) {
            return Err(s3_error!(InvalidDigest, "Content-MD5 is not a base64-encoded MD5 digest"));
        }
        let trailers = text("x-amz-trailer").unwrap_or_default().to_ascii_lowercase();
        for name in trailers.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            name.strip_prefix("x-amz-checksum-")
                .and_then(Algorithm::parse)
                .ok_or_else(|| unsupported(name))?;
        }
        let named = Algorithm::named(headers, "x-amz-checksum-algorithm")?;
        let named = named.or(Algorithm::named(headers, "x-amz-sdk-checksum-algorithm")?);
        let mut found = Algorithm::ALL.into_iter().filter_map(|algorithm| {
            let name = format!("x-amz-checksum-{}", algorithm.name());
            let behind = trailers.split(',').any(|trailer| trailer.trim() == name);
            let value = text(&name);
            (value.is_some() || behind).then_some((algorithm, value))
        });
        let checksum = found.next();
        if found.next().is_some() {
            return Err(s3_error!(
                InvalidRequest,
                "only one x-amz-checksum algorithm is allowed in a request"
            ));
        }
        Ok(Expected { md5, checksum, named })
    }

    /// The checksum that a header gives.
    pub fn given(&self) -> Option<(Algorithm, &str)> {
        let (algorithm, value) = self.checksum.as_ref()?;
        Some((*algorithm, value.as_deref()?))
    }

    /// For a body that the request's checksum header is not about.
    pub fn md5_only(self) -> Expected {
        Expected { checksum: self.checksum.filter(|(_, value)| value.is_none()), ..self }
    }

    /// Begins to look at a body. `kept`: what is stored with it, whatever the request brings.
    pub fn start(self, kept: Option<Algorithm>) -> Digests {
        let brought = self.checksum.as_ref().map(|(algorithm, _)| *algorithm);
        let kept = kept.or(brought).or(self.named).unwrap_or(Crc64Nvme);
        let also = brought.filter(|algorithm| *algorithm != kept);
        let hashers = [Some(kept), also].into_iter().flatten();
        let hashers = hashers.map(|algorithm| (algorithm, algorithm.start())).collect();
        Digests { expected: self, md5: nacre_md5::Md5::default(), hashers, size: 0 }
    }
}

/// The MD5 and the checksums of a body that is still going by.
pub struct Digests {
    expected: Expected,
    md5: nacre_md5::Md5,
    /// The one that is kept comes first.
    hashers: Vec<(Algorithm, Hasher)>,
    size: u64,
}

/// What a body turned out to be.
#[derive(Clone, Debug)]
pub struct Sums {
    /// The ETag, without quotes.
    pub etag: String,
    pub checksum: Kept,
    /// The checksum that the request gave, if it is of another kind.
    pub sent: Option<Kept>,
    pub size: u64,
}

impl Sums {
    /// `described`, with this content.
    pub fn object(&self, described: Object) -> Object {
        Object {
            size: self.size,
            etag: self.etag.clone().into(),
            checksum: Some(self.checksum.clone()),
            ..described
        }
    }
}

impl Digests {
    /// Takes the body's next bytes into all sums.
    pub fn update(&mut self, bytes: &[u8]) {
        self.md5.update(bytes);
        self.update_checksums(bytes);
    }

    /// The same for several bodies, whose MD5s are computed in one pass.
    pub fn update_all<'a>(bodies: impl Iterator<Item = (&'a mut Digests, &'a [u8])>) {
        let streams = bodies.map(|(digests, bytes)| {
            digests.update_checksums(bytes);
            (&mut digests.md5, bytes)
        });
        nacre_md5::update_all(streams.collect());
    }

    fn update_checksums(&mut self, bytes: &[u8]) {
        self.size += bytes.len() as u64;
        self.hashers.iter_mut().for_each(|(_, hasher)| hasher.update(bytes));
    }

    /// Compares with what was said, before the body or behind it.
    pub fn finish(self, trailers: &HeaderMap) -> S3Result<Sums> {
        let md5 = self.md5.finalize();
        if self.expected.md5.is_some_and(|expected| expected != STANDARD.encode_to_string(md5)) {
            return Err(s3_error!(BadDigest, "the request body does not match Content-MD5"));
        }
        let sums: Vec<(Algorithm, String)> = self
            .hashers
            .into_iter()
            .map(|(algorithm, hasher)| (algorithm, hasher.finish()))
            .collect();
        if let Some((algorithm, before)) = self.expected.checksum {
            let name = format!("x-amz-checksum-{}", algorithm.name());
            let behind = trailers.get(&name).and_then(|value| value.to_str().ok());
            let Some(expected) = before.as_deref().or(behind) else {
                return Err(s3_error!(InvalidRequest, "the declared checksum {name} is missing"));
            };
            let found = sums.iter().find(|(of, _)| *of == algorithm);
            if found.is_none_or(|(_, sum)| sum != expected) {
                return Err(s3_error!(BadDigest, "the request body does not match {name}"));
            }
        }
        let mut sums = sums.into_iter().map(|(algorithm, value)| Kept {
            algorithm: algorithm.name().into(),
            value: value.into(),
            composite: false,
        });
        let (checksum, sent) = (sums.next().unwrap_or_default(), sums.next());
        Ok(Sums { etag: nacre_bucket::hex(&md5), checksum, sent, size: self.size })
    }
}

/// Digest and checksum of an object that is put together from parts. The checksum is missing where
/// the parts do not have it.
pub fn join(parts: &[SealedPart], wanted: &Kept) -> (String, Option<Kept>) {
    let mut md5 = Md5::new();
    for part in parts {
        let digest = std::str::from_utf8(&part.etag).ok().and_then(nacre_bucket::unhex);
        md5.update(&digest.unwrap_or_else(|| part.etag.clone()));
    }
    let etag = format!("{}-{}", nacre_bucket::hex(&md5.finalize()), parts.len());
    (etag, join_checksums(parts, wanted))
}

fn join_checksums(parts: &[SealedPart], wanted: &Kept) -> Option<Kept> {
    let algorithm = Algorithm::parse(&wanted.algorithm)?;
    let of_part = |part: &SealedPart| {
        let checksum = part.checksum.as_ref().filter(|sum| sum.algorithm == wanted.algorithm)?;
        STANDARD.decode_to_vec(&checksum.value).ok()
    };
    let sums: Vec<Vec<u8>> = parts.iter().map(of_part).collect::<Option<_>>()?;
    let value = if wanted.composite {
        let mut hasher = algorithm.start();
        sums.iter().for_each(|sum| hasher.update(sum));
        format!("{}-{}", hasher.finish(), parts.len())
    } else {
        let crc = algorithm.crc()?;
        let number = |sum: &[u8]| sum.iter().fold(0, |all, byte| all << 8 | u64::from(*byte));
        let mut all = sums.iter().zip(parts).map(|(sum, part)| (number(sum), part.size));
        let (first, _) = all.next()?;
        let joined = all.fold(first, |sum, (next, size)| checksum_combine(crc, sum, next, size));
        let width = sums.first()?.len();
        STANDARD.encode_to_string(&joined.to_be_bytes()[8 - width..])
    };
    Some(Kept { value: value.into(), ..wanted.clone() })
}

/// Puts a checksum into the fields that a response has for it.
macro_rules! show_checksum {
    ($output:expr, $checksum:expr) => {
        if let Some(checksum) = &$checksum
            && let Some(algorithm) = $crate::digest::Algorithm::parse(&checksum.algorithm)
        {
            use $crate::digest::Algorithm::*;
            let value = Some(String::from_utf8_lossy(&checksum.value).into_owned());
            match algorithm {
                Crc32 => $output.checksum_crc32 = value,
                Crc32c => $output.checksum_crc32c = value,
                Crc64Nvme => $output.checksum_crc64nvme = value,
                Sha1 => $output.checksum_sha1 = value,
                Sha256 => $output.checksum_sha256 = value,
            }
        }
    };
}
pub(crate) use show_checksum;

/// Whether a checksum is of the content, or of the parts' checksums.
pub fn kind(checksum: &Kept) -> s3s::dto::ChecksumType {
    use s3s::dto::ChecksumType;
    let kind = if checksum.composite { ChecksumType::COMPOSITE } else { ChecksumType::FULL_OBJECT };
    ChecksumType::from_static(kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sums(algorithm: Algorithm, content: &[u8]) -> Sums {
        let mut digests = Expected::default().start(Some(algorithm));
        digests.update(content);
        digests.finish(&HeaderMap::new()).unwrap()
    }

    #[test]
    fn parts_join_to_what_the_whole_has() {
        let content: Vec<u8> = (0..100_000_u32).map(|at| ((at * 7) >> 3) as u8).collect();
        for algorithm in [Crc32, Crc32c, Crc64Nvme] {
            let part = |content: &[u8]| {
                let sums = sums(algorithm, content);
                let (size, etag) = (content.len() as u64, sums.etag.into());
                SealedPart { size, etag, checksum: Some(sums.checksum), ..SealedPart::default() }
            };
            let parts =
                [part(&content[..10]), part(&content[10..70_001]), part(&content[70_001..])];
            let whole = sums(algorithm, &content).checksum;
            assert_eq!(join(&parts, &whole).1, Some(whole), "{algorithm:?}");
        }
    }

    #[test]
    fn a_multipart_etag_is_the_digest_of_digests() {
        let part = |content: &[u8]| {
            let etag = sums(Crc32, content).etag.into();
            SealedPart { etag, ..SealedPart::default() }
        };
        let (etag, checksum) = join(&[part(b"a"), part(b"b")], &Kept::default());
        // md5(md5("a") + md5("b"))
        assert_eq!((&etag[..], checksum), ("96e024ba2074fe77e8e965ba43a704be-2", None));
    }
}
