//! Writes `settings.toml` durably. The fuzzer compiles `settings.rs` alone, without the runtime.

use super::settings::{FILE, Settings};
use nacre_runtime::driver::replace_file;
use std::path::Path;

impl Settings {
    pub fn save(&self, dir: &Path) -> anyhow::Result<()> {
        Ok(replace_file(&dir.join(FILE), &toml::to_string(self)?)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_round_trip_and_unknown_keys_are_errors() {
        let dir = std::env::temp_dir().join(format!("nacre-settings-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let settings =
            Settings { host: Some("h".into()), ..Settings::new("127.0.0.1:0".parse().unwrap()) };
        settings.save(&dir).unwrap();
        assert_eq!(Settings::load(&dir).unwrap(), settings);
        std::fs::write(dir.join(FILE), "listen = \"127.0.0.1:0\"\nlisten_port = 3\n").unwrap();
        let error = format!("{:#}", Settings::load(&dir).unwrap_err());
        assert!(error.contains("listen_port") && error.contains(FILE), "{error}");
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
