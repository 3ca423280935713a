use std::collections::BTreeSet;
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

fn link(cache: &VectorCache, number: usize, vectors: &[Vec<f32>]) {
    cache.set(&number.to_be_bytes(), vectors).unwrap();
    while cache.link_row().unwrap() {}
}

fn numbers(cache: &VectorCache, query: &[f32], count: usize) -> Vec<usize> {
    let mut numbers: Vec<_> =
        search(cache, query, count).iter().map(|(_, number)| *number).collect();
    numbers.sort_unstable();
    numbers
}

/// Returns `vector` in another length.
fn scaled(vector: &[f32], random: &Random) -> Vec<f32> {
    let factor = f32::from(u16::try_from(1 + random.below(60_000)).unwrap()) / 777.0;
    vector.iter().map(|element| element * factor).collect()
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
        let query = vector(&random);
        let count = rows.iter().flatten().count();
        let found = search(&cache, &query, 3 * count);
        for (number, vector) in rows.iter().enumerate().flat_map(|(at, row)| repeat(at).zip(row)) {
            let exact = similarity.score(&query, vector).unwrap();
            assert!(found.iter().any(|hit| hit.1 == number && (hit.0 - exact).abs() < 1e-5));
        }
        while cache.link_row().unwrap() {}
        let found = search(&cache, &query, 2 * count);
        assert_eq!((found.len(), cache.vectors()), (count, count));
        for (score, number) in found {
            let mut exact =
                rows[number].iter().filter_map(|vector| similarity.score(&query, vector));
            assert!(
                exact.any(|exact| (score - exact).abs() < 1e-5),
                "{similarity:?}: row {number}"
            );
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
    let cache = VectorCache::new(Similarity::Cosine, 2).unwrap();
    let mut found = Vec::new();
    cache.set(b"row", &[vec![1.0, 0.0]]).unwrap();
    cache.link_row().unwrap();
    cache.search_unlinked(&[1.0, 0.0], |_, key| found.push(key.clone()));
    cache.set(b"row", &[vec![1.0, 0.1]]).unwrap();
    cache.search_graph(&[1.0, 0.0], 1, |_, key| found.push(key.clone())).unwrap();
    assert_eq!(found, ["row"]);
}

#[test]
fn a_large_graph_finds_nearly_all_neighbours_also_after_every_vector_was_replaced() {
    let random = Random::seeded(45);
    let cache = VectorCache::new(Similarity::Cosine, 8).unwrap();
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
            let is_exact = |number| exact[..10].iter().any(|hit| hit.1 == number);
            hits += search(&cache, &query, 10).iter().filter(|hit| is_exact(hit.1)).count();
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

/// As with text embeddings, all vectors share a direction. That of the copies is near to them all.
#[test]
fn copies_of_one_vector_do_not_hide_the_other_rows() {
    let random = Random::seeded(45);
    let cache = VectorCache::new(Similarity::Cosine, 24).unwrap();
    let common = [0.3, 0.7, 1.1, 0.9, 0.2, 0.6, 0.1, 0.5];
    let embed = || [&common[..], &vector(&random), &vector(&random)].concat();
    let copy = [&common[..], &[0.0; 16]].concat();
    let is_copy = |number: usize| number.is_multiple_of(10);
    let row = |number| if is_copy(number) { scaled(&copy, &random) } else { embed() };
    let vectors: Vec<_> = (0..24_000).map(row).collect();
    for (number, vector) in vectors.iter().enumerate() {
        link(&cache, number, std::slice::from_ref(vector));
    }
    let others = (0..vectors.len()).filter(|number| !is_copy(*number));
    let lost: Vec<_> =
        others.filter(|number| numbers(&cache, &vectors[*number], 1) != [*number]).collect();
    assert!(lost.is_empty(), "these rows are not found by their own vectors: {lost:?}");
    let mut hits = 0;
    for query in (0..100).map(|_| embed()) {
        let score = |vector: &Vec<f32>| Similarity::Cosine.score(&query, vector).unwrap();
        let mut exact: Vec<_> = vectors.iter().map(score).collect();
        exact.sort_unstable_by(|one, other| other.total_cmp(one));
        hits += search(&cache, &query, 10).iter().filter(|hit| hit.0 >= exact[9] - 1e-6).count();
    }
    assert!(hits >= 990, "{hits} of 1000 neighbours were found");
    assert_eq!(numbers(&cache, &copy, 1_000), (0..10_000).step_by(10).collect::<Vec<_>>());
}

#[test]
fn vectors_that_are_equal_for_the_measure_share_a_node_and_no_others_do() {
    let random = Random::seeded(45);
    let long: Vec<_> = (0..192).flat_map(|_| vector(&random)).collect();
    let padded = |start: &[f32]| [start, &long[start.len()..]].concat();
    let nodes = |similarity, vectors: &[Vec<f32>]| {
        let cache = VectorCache::new(similarity, long.len()).unwrap();
        for (number, vector) in vectors.iter().enumerate() {
            link(&cache, number, std::slice::from_ref(vector));
        }
        assert_eq!(numbers(&cache, &long, 1_000).len(), vectors.len());
        // A node takes far more memory than all map entries.
        cache.bytes() / vector_bytes(long.len())
    };
    let lengths: Vec<_> = (0..20).map(|_| scaled(&long, &random)).collect();
    assert_eq!(nodes(Similarity::Cosine, &lengths), 1);
    let zeros = [vec![0.0; long.len()], vec![-0.0; long.len()]];
    for similarity in [Similarity::DotProduct, Similarity::Euclidean] {
        assert_eq!((nodes(similarity, &lengths[..3]), nodes(similarity, &zeros)), (3, 1));
    }
    for similarity in [Similarity::Cosine, Similarity::DotProduct, Similarity::Euclidean] {
        assert_eq!(nodes(similarity, &[padded(&[0.0]), padded(&[-0.0])]), 1);
        assert_eq!(nodes(similarity, &[padded(&[0.0]), padded(&[0.001])]), 2);
    }
}

#[test]
fn rows_join_and_leave_shared_nodes() {
    let random = Random::seeded(45);
    let cache = VectorCache::new(Similarity::Euclidean, 1).unwrap();
    let mut rows: Vec<BTreeSet<u8>> = vec![BTreeSet::new(); 12];
    for _ in 0..3_000 {
        let number = random.below(rows.len());
        // Like siblings, the vectors of one row may be equal too.
        let point = |_| u8::try_from(random.below(6)).unwrap();
        let points: Vec<_> = (0..random.below(3)).map(point).collect();
        link(
            &cache,
            number,
            &points.iter().map(|point| vec![f32::from(*point)]).collect::<Vec<_>>(),
        );
        rows[number] = points.into_iter().collect();

        let all = rows.iter().enumerate().flat_map(|(at, row)| row.iter().zip(repeat(at)));
        let mut nearest: Vec<_> = all.collect();
        nearest.sort_unstable();
        let count = 1 + random.below(15);
        let mut expected: Vec<_> = nearest.iter().take(count).map(|hit| hit.1).collect();
        expected.sort_unstable();
        assert_eq!(numbers(&cache, &[0.0], count), expected);
    }
    (0..rows.len()).for_each(|number| link(&cache, number, &[]));
    assert_eq!((cache.vectors(), cache.bytes(), cache.live_bytes()), (0, 0, 0));
}

#[test]
fn a_search_visits_only_the_wanted_rows_of_a_large_node_and_each_row_counts_as_memory() {
    const ROWS: usize = 200_000;
    let cache = VectorCache::new(Similarity::Cosine, 2).unwrap();
    (0..ROWS).for_each(|number| link(&cache, number, &[vec![1.0, 2.0]]));
    let bytes = cache.bytes();
    let mut visited = 0;
    assert!((100 * ROWS..cache.live_bytes()).contains(&bytes), "{bytes}");
    cache.search_graph(&[1.0, 2.0], 5, |_, _| visited += 1).unwrap();
    assert_eq!((visited, cache.vectors()), (5, ROWS));

    (0..ROWS - 2).for_each(|number| link(&cache, number, &[]));
    assert_eq!(numbers(&cache, &[1.0, 2.0], 5), [ROWS - 2, ROWS - 1]);
    assert!(cache.bytes() < 1_000 && !cache.is_sparse(), "removed copies leave nothing behind");
}
