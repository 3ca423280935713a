use std::iter::repeat;

use super::*;
use crate::clock::Random;
use crate::store::index::EXACT_VECTORS_MAX;

/// Returns the scores and the numbers of the best rows. A row's key is its number.
fn search(cache: &VectorCache, query: &[f32], count: usize) -> Vec<(f32, usize)> {
    let mut found = Vec::new();
    let mut visit = |score: f32, key: &Bytes| {
        found.push((score, usize::from_be_bytes(key[..].try_into().unwrap())));
    };
    cache.search_unlinked(query, &mut visit);
    cache.search_graph(query, count, visit).unwrap();
    found.sort_unstable_by(|one, other| other.0.total_cmp(&one.0));
    found.truncate(count);
    found
}

fn vector(random: &Random) -> Vec<f32> {
    let element = |_| f32::from(u16::try_from(random.below(2_001)).unwrap()) / 1_000.0 - 1.0;
    (0..8).map(element).collect()
}

#[test]
fn a_search_scores_all_current_vectors_and_no_others_once_they_are_linked() {
    let random = Random::seeded(45);
    for similarity in [Similarity::Cosine, Similarity::DotProduct, Similarity::Euclidean] {
        let cache = VectorCache::new(similarity, 8).unwrap();
        let mut rows = vec![Vec::new(); 4 * LOCKED_ROWS_MAX];
        for step in 0..5_000 {
            let number = random.below(rows.len());
            if step % 5 > 0 {
                rows[number] = (0..random.below(3)).map(|_| vector(&random)).collect();
            }
            let with_invalid = [&rows[number][..], &[vec![f32::NAN; 8]]].concat();
            cache.set(&number.to_be_bytes(), &with_invalid).unwrap();
            if step % 4 == 0 {
                cache.link_row().unwrap();
            }
        }
        assert!(cache.unlinked_rows() > LOCKED_ROWS_MAX);
        let (query, count) = (vector(&random), rows.iter().flatten().count());
        let found = search(&cache, &query, 3 * count);
        for (number, vector) in rows.iter().enumerate().flat_map(|(at, it)| repeat(at).zip(it)) {
            let exact = similarity.score(&query, vector).unwrap();
            assert!(found.iter().any(|it| it.1 == number && (it.0 - exact).abs() < 1e-5));
        }
        while cache.link_row().unwrap() {}
        let found = search(&cache, &query, 2 * count);
        assert_eq!((found.len(), cache.vectors()), (count, count));
        for (score, number) in found {
            let mut exact = rows[number].iter().filter_map(|it| similarity.score(&query, it));
            assert!(exact.any(|it| (score - it).abs() < 1e-5), "{similarity:?}: row {number}");
        }

        cache.note_removal(&KeyRange::all());
        assert!(cache.expand_removal());
        for (key, _) in cache.changed().first(usize::MAX).unwrap() {
            cache.set(&key, &[]).unwrap();
        }
        assert_eq!((search(&cache, &query, 1), cache.bytes()), (Vec::new(), 0));
    }
}

#[test]
fn a_search_finds_a_row_whose_vector_is_replaced_between_its_stages() {
    let (cache, mut found) = (VectorCache::new(Similarity::Cosine, 2).unwrap(), Vec::new());
    cache.set(b"row", &[vec![1.0, 0.0]]).unwrap();
    cache.link_row().unwrap();
    cache.search_unlinked(&[1.0, 0.0], |_, key| found.push(key.clone()));
    cache.set(b"row", &[vec![1.0, 0.1]]).unwrap();
    cache.search_graph(&[1.0, 0.0], 1, |_, key| found.push(key.clone())).unwrap();
    assert_eq!(found, ["row"]);
}

#[test]
fn a_large_graph_finds_nearly_all_neighbours_also_after_every_vector_was_replaced() {
    let (random, cache) = (Random::seeded(45), VectorCache::new(Similarity::Cosine, 8).unwrap());
    for round in 0..3 {
        let vectors: Vec<_> = (0..=EXACT_VECTORS_MAX).map(|_| vector(&random)).collect();
        for (number, vector) in vectors.iter().enumerate() {
            cache.set(&number.to_be_bytes(), std::slice::from_ref(vector)).unwrap();
            assert!(cache.link_row().unwrap());
        }
        let mut hits = 0;
        for query in (0..20).map(|_| vector(&random)) {
            let score = |vector: &Vec<f32>| Similarity::Cosine.score(&query, vector).unwrap();
            let mut exact: Vec<_> = vectors.iter().map(score).zip(0_usize..).collect();
            exact.sort_unstable_by(|one, other| other.0.total_cmp(&one.0));
            let is_exact = |number| exact[..10].iter().any(|it| it.1 == number);
            hits += search(&cache, &query, 10).iter().filter(|it| is_exact(it.1)).count();
        }
        assert!(hits >= 190, "{hits} of 200 neighbours were found in round {round}");
    }
    let bytes = cache.bytes();
    for number in 0..=EXACT_VECTORS_MAX / 2 {
        assert!(!cache.is_sparse());
        cache.set(&number.to_be_bytes(), &[]).unwrap();
    }
    assert!(cache.is_sparse() && cache.bytes() > bytes / 10 * 9, "removals free no memory");
    assert!(cache.live_bytes() < bytes / 2);
}
