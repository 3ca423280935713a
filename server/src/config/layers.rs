//! Merges the configuration layers: defaults, file, environment and flags.

use toml::{Table, Value};

use super::Config;

/// The sources of a configuration, besides the defaults.
#[derive(Debug, Clone, Default)]
pub struct Layers {
    /// Name and text of the TOML file.
    pub file: Option<(String, String)>,
    /// All environment variables. Those without the prefix `STARLING_` are ignored, and so are those
    /// that Kubernetes sets for a Service.
    pub environment: Vec<(String, String)>,
    /// `section.key` and value of each flag, in order.
    pub flags: Vec<(String, String)>,
}

/// Why a configuration is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum ConfigError {
    /// The file is not valid TOML, or has an unknown key or an invalid value.
    #[error("{file}: {why}")]
    File { file: String, why: String },
    /// An environment variable or a flag has an unknown key or an invalid value.
    #[error("{origin}: {why}")]
    Setting { origin: String, why: String },
    /// A value is well-formed but fails validation.
    #[error("{key}: {why}")]
    Refused { key: &'static str, why: String },
}

/// The prefix of the environment variables that set configuration keys.
const PREFIX: &str = "STARLING_";

/// The variables of the commands, the Compose files and the build. A node may inherit them.
const NOT_SETTINGS: [&str; 9] = [
    "STARLING_CA",
    "STARLING_COMMAND",
    "STARLING_COMMIT",
    "STARLING_FROM_PASSWORD",
    "STARLING_IMAGE",
    "STARLING_PASSWORD",
    "STARLING_TOKEN",
    "STARLING_USER",
    "STARLING_VERSION",
];

impl Config {
    /// Applies the layers to the defaults and validates the result.
    pub fn load(layers: &Layers) -> Result<Self, ConfigError> {
        let mut table = match &layers.file {
            Some((name, text)) => read_file(name, text)?,
            None => Table::new(),
        };
        let variables = layers.environment.iter();
        let variables = variables.filter(|(name, _)| !NOT_SETTINGS.contains(&name.as_str()));
        let variables = variables.filter(|(name, value)| !is_service_link(name, value));
        let variables = variables.filter_map(|(name, value)| {
            let key = name.strip_prefix(PREFIX)?.to_ascii_lowercase().replace("__", ".");
            Some((name.clone(), key, value))
        });
        let flags = layers
            .flags
            .iter()
            .map(|(key, value)| (format!("--set {key}={value}"), key.clone(), value));
        for (origin, key, value) in variables.chain(flags) {
            apply_setting(&mut table, &origin, &key, value)?;
        }
        let config: Self = Value::Table(table).try_into().map_err(|error: toml::de::Error| {
            ConfigError::Setting { origin: "configuration".to_owned(), why: error.to_string() }
        })?;
        config.check()?;
        Ok(config)
    }
}

/// Whether Kubernetes has set a variable, as it does for each Service in a pod's namespace. For a
/// Service named `starling` or `starling-…`, these variables have our prefix:
///
/// ```text
/// NAME_SERVICE_HOST   NAME_SERVICE_PORT   NAME_SERVICE_PORT_CQL   NAME_PORT=tcp://10.0.0.1:9042
/// NAME_PORT_9042_TCP, also followed by _PROTO, _PORT or _ADDR
/// ```
///
/// The value tells `NAME_PORT` from a misspelled setting such as `STARLING_CQL_PORT=9043`.
fn is_service_link(name: &str, value: &str) -> bool {
    const PROTOCOLS: [&str; 3] = ["TCP", "UDP", "SCTP"];
    let is_protocol = |word: &str| PROTOCOLS.iter().any(|it| it.eq_ignore_ascii_case(word));
    let words: Vec<&str> = name.split('_').collect();
    match words[..] {
        [.., "SERVICE", "HOST"] => true,
        _ if words.windows(2).any(|pair| pair == ["SERVICE", "PORT"]) => true,
        [.., "PORT", port, protocol] | [.., "PORT", port, protocol, "PROTO" | "PORT" | "ADDR"]
            if port.parse::<u16>().is_ok() && is_protocol(protocol) =>
        {
            true
        }
        [.., service, "PORT"] if !service.is_empty() => {
            value.split_once("://").is_some_and(|(protocol, _)| is_protocol(protocol))
        }
        _ => false,
    }
}

/// Reads the file alone first, so that an error names its line and column.
fn read_file(name: &str, text: &str) -> Result<Table, ConfigError> {
    let wrong = |error: toml::de::Error| ConfigError::File {
        file: name.to_owned(),
        why: error.to_string(),
    };
    toml::from_str::<Config>(text).map_err(wrong)?;
    text.parse::<Table>().map_err(wrong)
}

/// Applies one setting to the table, and checks that the table is still a valid [`Config`].
fn apply_setting(
    table: &mut Table,
    origin: &str,
    key: &str,
    text: &str,
) -> Result<(), ConfigError> {
    let wrong = |why: String| ConfigError::Setting { origin: origin.to_owned(), why };
    for value in readings(text) {
        let mut tried = table.clone();
        put(&mut tried, key, value).map_err(&wrong)?;
        if Value::Table(tried.clone()).try_into::<Config>().is_ok() {
            *table = tried;
            return Ok(());
        }
    }
    let mut tried = Table::new();
    put(&mut tried, key, Value::String(text.to_owned())).map_err(&wrong)?;
    match Value::Table(tried).try_into::<Config>() {
        Ok(_) => Err(wrong(format!("{text:?} is not a valid value for {key}"))),
        Err(error) => Err(wrong(error.message().to_owned())),
    }
}

/// Returns the possible interpretations of a setting's text: a TOML value, a string, or a
/// comma-separated list of strings.
fn readings(text: &str) -> Vec<Value> {
    let toml = format!("value = {text}").parse::<Table>().ok();
    let value = toml.and_then(|mut table| table.remove("value"));
    let list = text.split(',').map(str::trim).filter(|item| !item.is_empty());
    let list = list.map(|item| Value::String(item.to_owned())).collect();
    value.into_iter().chain([Value::String(text.to_owned()), Value::Array(list)]).collect()
}

fn put(table: &mut Table, key: &str, value: Value) -> Result<(), String> {
    match key.split_once('.') {
        None => {
            table.insert(key.to_owned(), value);
            Ok(())
        }
        Some((section, rest)) => {
            let entry = table.entry(section).or_insert_with(|| Value::Table(Table::new()));
            let inner =
                entry.as_table_mut().ok_or_else(|| format!("{section} is not a section"))?;
            put(inner, rest, value)
        }
    }
}
