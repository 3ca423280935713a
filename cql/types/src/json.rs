//! Values as JSON.

use serde_json::{Map, Number, Value as Json};

use super::Value;

impl Value {
    /// Converts the value to JSON. Numbers and booleans keep their type, collections and tuples
    /// become arrays or objects, and everything else becomes a string.
    ///
    /// Numbers that JSON cannot represent, such as NaN, become strings. So do `varint` and
    /// `decimal` values, because JSON parsers would lose precision.
    pub fn to_json(&self) -> Json {
        match self {
            Self::Boolean(claim) => Json::Bool(*claim),
            Self::Tinyint(number) => Json::from(*number),
            Self::Smallint(number) => Json::from(*number),
            Self::Int(number) => Json::from(*number),
            Self::Bigint(number) => Json::from(*number),
            Self::Double(number) => {
                Number::from_f64(*number).map_or_else(|| self.as_json_text(), Json::Number)
            }
            // Convert via the shortest decimal form, so that 0.1 does not become
            // 0.10000000149011612.
            Self::Float(number) => {
                let shortest = number.to_string().parse().ok().and_then(Number::from_f64);
                shortest.map_or_else(|| self.as_json_text(), Json::Number)
            }
            Self::List(values) | Self::Set(values) => {
                Json::Array(values.iter().map(Self::to_json).collect())
            }
            Self::Tuple(fields) => {
                let fields = fields.iter().map(|it| it.as_ref().map_or(Json::Null, Self::to_json));
                Json::Array(fields.collect())
            }
            Self::User(fields) => {
                let field = |(name, value): &(String, Option<Self>)| {
                    (name.clone(), value.as_ref().map_or(Json::Null, Self::to_json))
                };
                Json::Object(fields.iter().map(field).collect::<Map<_, _>>())
            }
            Self::Map(pairs) => {
                let pairs =
                    pairs.iter().map(|(key, value)| (key.plain().to_string(), value.to_json()));
                Json::Object(pairs.collect::<Map<_, _>>())
            }
            _ => self.as_json_text(),
        }
    }

    fn as_json_text(&self) -> Json {
        Json::String(self.plain().to_string())
    }
}
