//! The parts of a form, as RFC 7578 has them. The file comes last: what follows it does not count.
//! Its name, without folders, stands for `${filename}` in the key.

use bytes::Bytes;

/// Of all fields together with their names, beside the file.
const FIELDS_BYTES_MAX: usize = 256 << 10;
const FIELDS_MAX: usize = 200;
/// Of a key, and of the file's name that may occur in it.
const KEY_BYTES_MAX: usize = 1024;

/// A form that was taken apart: its fields of text, and the content of its file.
pub struct Fields {
    /// By names in small letters.
    all: Vec<(String, String)>,
    pub file: Bytes,
}

/// Where bytes occur.
fn find(text: &[u8], wanted: &[u8]) -> Option<usize> {
    let (first, mut from) = (wanted.first()?, 0);
    loop {
        from += text[from..].iter().position(|byte| byte == first)?;
        if text[from..].starts_with(wanted) {
            return Some(from);
        }
        from += 1;
    }
}

/// `NAME="VALUE"` in a part's description.
fn parameter(line: &str, name: &str) -> Option<String> {
    let start = format!("{name}=\"");
    line.split("; ").find_map(|part| Some(part.strip_prefix(&start)?.strip_suffix('"')?.into()))
}

impl Fields {
    /// Takes a whole form apart. `None` if it is malformed, has no file, has a field twice, or
    /// exceeds the bounds on fields.
    pub fn parse(form: Bytes, boundary: &str) -> Option<Fields> {
        let mut all: Vec<(String, String)> = Vec::new();
        let end = format!("\r\n--{boundary}");
        let start = &form[..form.len().min(FIELDS_BYTES_MAX)];
        let mut at = find(start, &end.as_bytes()[2..])? + end.len() - 2;
        loop {
            // After the last part, the line goes on with `--`: then there was no file.
            let rest = form[at..].strip_prefix(b"\r\n")?;
            let head = find(rest, b"\r\n\r\n")?;
            let text = std::str::from_utf8(&rest[..head]).ok()?;
            let is_disposition = |line: &&str| {
                line.split_once(':')
                    .is_some_and(|(name, _)| name.eq_ignore_ascii_case("content-disposition"))
            };
            let line = text.lines().find(is_disposition)?;
            let name = parameter(line, "name")?.to_ascii_lowercase();
            let start = at + 2 + head + 4;
            let length = find(&form[start..], end.as_bytes())?;
            let content = form.slice(start..start + length);
            if name == "file" {
                let path = parameter(line, "filename").unwrap_or_default();
                let file_name = path.rsplit(['/', '\\']).next().unwrap_or_default();
                if let Some((_, key)) = all.iter_mut().find(|(name, _)| name == "key") {
                    if key.len().max(file_name.len()) > KEY_BYTES_MAX {
                        return None;
                    }
                    *key = key.replace("${filename}", file_name);
                }
                return Some(Fields { all, file: content });
            }
            at = start + length + end.len();
            // Of two with one name, one would be checked and the other used.
            let is_known = all.iter().any(|(known, _)| *known == name);
            if at > FIELDS_BYTES_MAX || all.len() == FIELDS_MAX || is_known {
                return None;
            }
            all.push((name, std::str::from_utf8(&content).ok()?.into()));
        }
    }

    /// Names and values in the order of the form, without the file. Names are in small letters.
    pub fn all(&self) -> &[(String, String)] {
        &self.all
    }

    /// The value of a field; `name` must be in small letters.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.all.iter().find(|(known, _)| known == name).map(|(_, value)| &**value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_the_last_that_counts() {
        let part = |head: &str, content: &str| {
            format!("--xx\r\nContent-Disposition: form-data; {head}\r\n\r\n{content}\r\n")
        };
        let key = part("name=\"Key\"", "${filename}\r\n--x");
        let file = part("name=\"file\"; filename=\"C:\\dir\\f.txt\"", "\r\n-bytes");
        let form = format!("{key}{file}{}--xx--\r\n", part("name=\"acl\"", "public-read"));
        let fields = Fields::parse(form.into(), "xx").unwrap();
        assert_eq!(fields.all(), [("key".into(), "f.txt\r\n--x".into())]);
        assert_eq!(fields.file, "\r\n-bytes");
        for bad in [format!("{key}--xx--\r\n"), key, String::new(), "--xx\r\n\r\n".into()] {
            assert!(Fields::parse(bad.into(), "xx").is_none());
        }
    }

    #[test]
    fn fields_are_few_and_each_is_there_once() {
        let takes = |names: &[String], file: &str| {
            let part = |name: &str| {
                format!("--xx\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\nv\r\n")
            };
            let fields: String = names.iter().map(|name| part(name)).collect();
            let file = part(&format!("file\"; filename=\"{file}"));
            Fields::parse(format!("{fields}{file}--xx--\r\n").into(), "xx").is_some()
        };
        let many = |count: usize| (0..count).map(|at| format!("x-{at}")).collect::<Vec<_>>();
        assert!(takes(&many(200), "f"));
        assert!(!takes(&many(201), "f"));
        assert!(!takes(&["acl".into(), "ACL".into()], "f"));
        assert!(!takes(&["x".repeat(FIELDS_BYTES_MAX)], "f"));
        assert!(!takes(&["key".into()], &"f".repeat(1025)));
    }
}
