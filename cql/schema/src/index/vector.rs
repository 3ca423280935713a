//! The similarity functions of vector indexes.
//!
//! Scores have the scale of CQL's `similarity_…` functions. Those sum in double precision, so their
//! results may differ in the last digits.

use serde::{Deserialize, Serialize};

/// How a vector index compares vectors.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Similarity {
    /// The cosine of their angle.
    Cosine,
    /// Their dot product.
    DotProduct,
    /// Their Euclidean distance.
    Euclidean,
}

/// The number of partial sums. The compiler may not reorder additions of floats, so only separate
/// sums let it use SIMD instructions. The order is fixed, so every CPU computes the same score.
const LANES: usize = 16;

impl Similarity {
    /// Returns a finite score that is higher for more similar vectors, or `None` if there is none.
    /// There is none if the lengths differ, a sum is not finite, or a vector has no angle.
    pub fn score(self, query: &[f32], vector: &[f32]) -> Option<f32> {
        if query.len() != vector.len() {
            return None;
        }
        let dot = |one, other| sum(one, other, |a, b| a * b);
        let measure = match self {
            Self::Cosine => {
                dot(query, vector)? / (dot(query, query)? * dot(vector, vector)?).sqrt()
            }
            Self::DotProduct => dot(query, vector)?,
            Self::Euclidean => sum(query, vector, |a, b| (a - b) * (a - b))?,
        };
        Some(self.scale(measure)).filter(|score| score.is_finite())
    }

    /// Converts a cosine, a dot product or a squared distance to a score.
    #[expect(clippy::cast_possible_truncation, reason = "a similarity is a float")]
    pub fn scale(self, measure: f64) -> f32 {
        match self {
            Self::Cosine | Self::DotProduct => f64::midpoint(1.0, measure) as f32,
            Self::Euclidean => (1.0 / (1.0 + measure)) as f32,
        }
    }
}

/// Replaces the contents of `out` with the elements of a serialized `vector<float, n>`.
pub fn decode_vector(value: &[u8], out: &mut Vec<f32>) {
    out.clear();
    out.extend(value.as_chunks().0.iter().map(|element| f32::from_be_bytes(*element)));
}

/// Adds up `term` over the pairs of elements. Returns `None` if the sum is not finite.
#[inline]
fn sum(one: &[f32], other: &[f32], term: impl Fn(f32, f32) -> f32) -> Option<f64> {
    let (chunks, rest) = one.as_chunks::<LANES>();
    let (other_chunks, other_rest) = other.as_chunks::<LANES>();
    let mut sums = [0.0; LANES];
    for (one, other) in chunks.iter().zip(other_chunks) {
        for lane in 0..LANES {
            sums[lane] += term(one[lane], other[lane]);
        }
    }
    let rest = rest.iter().zip(other_rest).map(|(a, b)| term(*a, *b));
    let total: f64 = sums.into_iter().chain(rest).map(f64::from).sum();
    total.is_finite().then_some(total)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::Similarity::{Cosine, DotProduct, Euclidean};

    #[test]
    fn scores_have_cassandras_scale() {
        assert_eq!(Cosine.score(&[1.0, 2.0], &[2.0, 4.0]), Some(1.0));
        assert_eq!(Cosine.score(&[1.0, 0.0], &[0.0, 4.0]), Some(0.5));
        assert_eq!(DotProduct.score(&[1.0, 0.0], &[-1.0, 0.0]), Some(0.0));
        assert_eq!(DotProduct.score(&[1.0, 0.0], &[0.0, 0.0]), Some(0.5));
        assert_eq!(Euclidean.score(&[1.0, 0.0], &[1.0, 1.0]), Some(0.5));
    }

    #[test]
    fn some_vectors_have_no_score() {
        assert_eq!(Cosine.score(&[1.0], &[0.0]), None);
        assert_eq!(Cosine.score(&[0.0], &[1.0]), None);
        for similarity in [Cosine, DotProduct, Euclidean] {
            assert_eq!(similarity.score(&[1.0], &[1.0, 1.0]), None);
            for element in [f32::NAN, f32::INFINITY, f32::MAX] {
                assert_eq!(similarity.score(&[2.0], &[element]), None, "{similarity:?} {element}");
            }
        }
    }

    proptest! {
        #[test]
        fn partial_sums_add_up(pairs in prop::collection::vec((0.1..1_f32, -1.0..1_f32), 1..70)) {
            let (query, vector): (Vec<_>, Vec<_>) = pairs.iter().copied().unzip();
            let sum = |term: fn(f32, f32) -> f32| {
                pairs.iter().map(|(a, b)| term(*a, *b)).sum::<f32>()
            };
            let lengths = (sum(|a, _| a * a) * sum(|_, b| b * b)).sqrt();
            for (similarity, measure) in [
                (Cosine, sum(|a, b| a * b) / lengths),
                (DotProduct, sum(|a, b| a * b)),
                (Euclidean, sum(|a, b| (a - b) * (a - b))),
            ] {
                let score = similarity.score(&query, &vector).unwrap();
                prop_assert!((score - similarity.scale(measure.into())).abs() < 1e-4);
            }
        }
    }
}
