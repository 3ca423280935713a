//! Flattens the effective configuration into names and values, for `system_views.settings`.

use toml::Value;

use super::Config;

impl Config {
    /// Returns every key with its section, such as `cql.port`, and its value in TOML syntax.
    /// Strings have no quotes.
    pub fn settings(&self) -> Vec<(String, String)> {
        let table = Value::try_from(self).expect("a configuration serializes to TOML");
        let mut settings = Vec::new();
        flatten("", &table, &mut settings);
        settings
    }
}

fn flatten(name: &str, value: &Value, settings: &mut Vec<(String, String)>) {
    match value {
        Value::Table(table) => {
            for (key, value) in table {
                let dot = if name.is_empty() { "" } else { "." };
                flatten(&format!("{name}{dot}{key}"), value, settings);
            }
        }
        Value::String(text) => settings.push((name.to_owned(), text.clone())),
        other => settings.push((name.to_owned(), other.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_has_its_section_and_the_value_of_the_file() {
        let settings = Config::default().settings();
        let value = |name: &str| {
            let found = settings.iter().find(|(key, _)| key == name);
            found.unwrap_or_else(|| panic!("{name}")).1.as_str()
        };
        assert_eq!(value("cql.port"), "9042");
        assert_eq!(value("timeouts.read"), "5s");
        assert_eq!(value("cluster.seeds"), "[]");
        assert!(settings.iter().all(|(name, _)| !name.starts_with("testing")), "{settings:?}");
    }
}
