//! Vector similarity functions, scaled to the range 0 to 1 as in Cassandra.
//!
//! ```text
//! cosine       (1 + a·b / |a||b|) / 2
//! dot product  (1 + a·b) / 2            for vectors of length 1
//! euclidean    1 / (1 + |a - b|²)
//! ```
//!
//! Lists of numbers are also accepted, because vector literals use list syntax.

use schema::Similarity;
use sql::FunctionId;
use types::{CqlType, Value};

use super::cast::Number;
use super::name_of;
use crate::error::PlanError;

pub(super) fn similarity(
    id: FunctionId,
    kinds: &[CqlType],
    arguments: &[Option<Vec<u8>>],
) -> Result<Option<Vec<u8>>, PlanError> {
    let refused = |takes: &str| {
        let (function, takes) = (name_of(id).to_owned(), takes.to_owned());
        PlanError::Arguments { function, takes }
    };
    let ([one, other], [Some(left), Some(right)]) = (kinds, arguments) else { return Ok(None) };
    let (left, right) = (numbers(one, left)?, numbers(other, right)?);
    if left.len() != right.len() {
        return Err(refused("two vectors of the same dimensions"));
    }
    let dot = |a: &[f64], b: &[f64]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f64>();
    let similarity = match id {
        FunctionId::SimilarityCosine => {
            let lengths = (dot(&left, &left) * dot(&right, &right)).sqrt();
            if lengths == 0.0 {
                return Err(refused("only non-zero vectors"));
            }
            Similarity::Cosine.scale(dot(&left, &right) / lengths)
        }
        FunctionId::SimilarityDotProduct => Similarity::DotProduct.scale(dot(&left, &right)),
        _ => {
            let squares = left.iter().zip(&right).map(|(a, b)| (a - b) * (a - b));
            Similarity::Euclidean.scale(squares.sum())
        }
    };
    Ok(Some(similarity.to_be_bytes().to_vec()))
}

fn numbers(kind: &CqlType, value: &[u8]) -> Result<Vec<f64>, PlanError> {
    let refused = |source| PlanError::Value { name: "a vector".to_owned(), source };
    let Value::List(each) = Value::decode(kind, value).map_err(refused)? else {
        return Ok(Vec::new());
    };
    Ok(each.into_iter().filter_map(Number::of).map(Number::float).collect())
}
