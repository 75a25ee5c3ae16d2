//! A whole credential as one line of base64, which fits wherever a key of Ceph does.
//!
//! It is a zlib stream of the CA's certificate, the client's certificate and its key, each in DER
//! after a length of two bytes, and then of monitor addresses with spaces between them. A credential
//! file in base64 is a key as well, but a longer one.

use flate2::read::{ZlibDecoder, ZlibEncoder};
use nacre_net::tls::{CertificateInfo, Credentials, MonAddress};
use std::io::Read as _;

/// `virsh secret-set-value --file` reads at most 1,024 bytes, of which one may be a line end.
const KEY_BYTES_MAX: usize = 1023;
const UNPACKED_BYTES_MAX: u64 = 1 << 16;

/// It names as many of the monitors as fit. `mon_host` takes their place.
pub fn key_of(credentials: &Credentials) -> String {
    let mut parts = Vec::new();
    for text in [&credentials.ca_pem, &credentials.cert_pem, &credentials.key_pem] {
        let der = pem::parse(text).map(pem::Pem::into_contents).unwrap_or_default();
        parts.extend((der.len() as u16).to_be_bytes().into_iter().chain(der));
    }
    let mut addresses: Vec<&str> =
        credentials.monitors.iter().map(|mon| &mon.address[..]).collect();
    loop {
        let (plain, mut packed) = ([&parts, addresses.join(" ").as_bytes()].concat(), Vec::new());
        ZlibEncoder::new(&plain[..], flate2::Compression::best())
            .read_to_end(&mut packed)
            .expect("it reads memory");
        let key = base64_simd::STANDARD.encode_to_string(packed);
        if key.len() <= KEY_BYTES_MAX || addresses.pop().is_none() {
            return key;
        }
    }
}

pub fn keyring_of(credentials: &Credentials) -> String {
    format!("[{}]\n\tkey = {}\n", credentials.entity, key_of(credentials))
}

pub fn any_monitor_at(address: impl Into<String>) -> MonAddress {
    MonAddress { name: MonAddress::ANY.into(), address: address.into() }
}

pub fn parse(key: &str) -> Option<Credentials> {
    let (bytes, mut plain) =
        (base64_simd::forgiving_decode_to_vec(key.as_bytes()).ok()?, Vec::new());
    if ZlibDecoder::new(&bytes[..]).take(UNPACKED_BYTES_MAX).read_to_end(&mut plain).is_err() {
        return Credentials::from_toml(std::str::from_utf8(&bytes).ok()?).ok();
    }
    let mut rest = &plain[..];
    let mut next = |label: &str| {
        let length = u16::from_be_bytes(rest.split_off(..2)?.try_into().ok()?);
        Some(pem::encode(&pem::Pem::new(label, rest.split_off(..usize::from(length))?)))
    };
    let (ca_pem, cert_pem, key_pem) =
        (next("CERTIFICATE")?, next("CERTIFICATE")?, next("PRIVATE KEY")?);
    let CertificateInfo { entity, fsid, .. } = CertificateInfo::from_pem(&cert_pem).ok()?;
    let monitors = std::str::from_utf8(rest).ok()?.split_whitespace().map(any_monitor_at).collect();
    Some(Credentials { fsid, entity, monitors, ca_pem, cert_pem, key_pem })
        .filter(|it| it.check().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_net::tls::{ClusterCa, Validity};

    #[test]
    fn a_key_fits_into_a_secret_of_libvirt_with_a_monitor() {
        let fsid = "bb1e4ff5-6f97-4c35-8233-e1946d3e9c78".to_owned();
        let (ca, entity) = (ClusterCa::create(&fsid).unwrap(), "client.pve".parse().unwrap());
        let (cert_pem, key_pem) = ca.issue(&entity, Validity::default()).unwrap();
        let (ca_pem, monitors) =
            (ca.certificate_pem().into(), vec![any_monitor_at("10.0.0.1:6789")]);

        let key = key_of(&Credentials { fsid, entity, monitors, ca_pem, cert_pem, key_pem });
        assert!(key.len() <= KEY_BYTES_MAX, "it has {} bytes", key.len());
        assert_eq!(parse(&key).unwrap().monitors.len(), 1);
    }
}
