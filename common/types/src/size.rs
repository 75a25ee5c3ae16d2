//! Sizes as people write them.

/// Parses `4096`, `64k`, `10G`, `1.5T`: powers of 1024, with or without `B` or `iB`.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let trimmed = text.trim();
    let digits_end =
        trimmed.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(trimmed.len());
    let (digits, unit) = trimmed.split_at(digits_end);
    let unit = unit.trim().to_ascii_lowercase();
    let not_a_size = || format!("'{text}' is not a size: write for example 4096, 64k or 10G");
    if digits.is_empty() {
        return Err(not_a_size());
    }
    let shift = match unit.trim_end_matches("ib").trim_end_matches('b') {
        "" => 0,
        "k" => 10,
        "m" => 20,
        "g" => 30,
        "t" => 40,
        "p" => 50,
        "e" => 60,
        _ => {
            return Err(format!(
                "'{text}' is not a size: the unit must be one of k, M, G, T, P, E"
            ));
        }
    };
    if let Ok(whole) = digits.parse::<u64>() {
        return whole
            .checked_mul(1 << shift)
            .ok_or_else(|| format!("'{text}' is beyond 2^64 bytes"));
    }
    let fraction: f64 = digits.parse().map_err(|_| not_a_size())?;
    let bytes = fraction * (1_u64 << shift) as f64;
    if !(0.0..1.8e19).contains(&bytes) {
        return Err(format!("'{text}' is beyond 2^64 bytes"));
    }
    Ok(bytes as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_read_as_people_write_them() {
        for (text, bytes) in [
            ("0", 0),
            ("4096", 4096),
            ("64k", 65_536),
            ("10G", 10 << 30),
            ("1.5T", 3 << 39),
            ("2MiB", 2 << 20),
        ] {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
        for bad in ["", "G", "-1", "10X", "1e3", "99999999E", "1.2.3"] {
            assert!(parse_size(bad).is_err(), "{bad}");
        }
    }
}
