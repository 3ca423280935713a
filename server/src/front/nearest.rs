//! `ORDER BY … ANN OF`: asks the replicas for their most similar vectors, and ranks these rows.
//!
//! A replica's vector may be outdated, and a row may fail the filter. The search is therefore
//! repeated with more rows until the last result is at least as good as every row that was left out.
//! If that takes too many, the ordinary rounds read and rank all rows that pass the filter.
//! Each search and each read gets a new deadline.

use plan::{PageOp, ReadPartitionPlan, Round};
use schema::{NearestSearch, RangeRead};
use wire::ErrorReply;

use super::errors;
use crate::coord::{Candidates, Coordinator, SearchQuery};
use crate::heavy::TimeSlice;

/// If an indexed filter has at most this many matches, they are all read and ranked.
const FEW_MATCHES: u32 = 2_000;

/// The first search asks each node for this many rows more than the statement's LIMIT.
const SPARE_KEYS: u32 = 4;

/// The factor by which each further search asks for more rows, and the most that one asks for.
const GROWTH: u32 = 4;
const KEYS_MAX: u32 = 8_192;

/// A replica's graph computes scores in another order, so they differ by rounding. The tolerance
/// is relative, because the Euclidean scores of distant vectors are all close to zero.
const SCORE_TOLERANCE: f32 = 1e-6;

/// Completes the page of `plan` through its vector index, unless reading all rows is better.
pub(super) async fn read_nearest(
    plan: &mut ReadPartitionPlan,
    nearest: &NearestSearch,
    coordinator: &Coordinator,
) -> Result<(), ErrorReply> {
    // A statement with partition keys reads and ranks the rows of these partitions.
    let scan = plan.page.next_round().filter(|round| round.tokens.start() != round.tokens.end());
    let Some(read) = scan.map(|round| plan.range_read(round)) else { return Ok(()) };
    let search = async |query, keys_max| {
        coordinator
            .search(&read, query, keys_max, coordinator.read_deadline())
            .await
            .map_err(|it| errors::of_read(&it))
    };
    if let Some(filter) = coordinator.most_selective(&read, &plan.searches).await
        && let Some(found) = search(SearchQuery::Terms(filter.clone()), FEW_MATCHES).await?
        && found.frontier.is_none()
    {
        plan.page = rank(plan.page.clone(), &read, &found, coordinator).await?;
        return Ok(());
    }
    let mut keys_max = nearest.limit + SPARE_KEYS;
    while keys_max <= KEYS_MAX
        && let Some(found) = search(SearchQuery::Nearest(nearest.clone()), keys_max).await?
    {
        let page = rank(plan.page.clone(), &read, &found, coordinator).await?;
        let needed = found.next_score.map(|next| next - next.abs() * SCORE_TOLERANCE);
        if page.lowest_score() >= needed {
            plan.page = page;
            break;
        }
        keys_max *= GROWTH;
    }
    Ok(())
}

/// Returns the finished page that the rows in `found` give.
async fn rank(
    mut page: PageOp,
    scan: &RangeRead,
    found: &Candidates,
    coordinator: &Coordinator,
) -> Result<PageOp, ErrorReply> {
    let mut slice = TimeSlice::new(coordinator.clock.now());
    while let Some(round) = page.next_round() {
        slice.pause(coordinator.clock.as_ref()).await;
        let (is_static, Round { tokens, range, .. }) = (round.is_static(), round);
        let read = RangeRead { tokens, range, rows_max: KEYS_MAX, ..scan.clone() };
        let deadline = coordinator.read_deadline();
        let merged = if is_static {
            coordinator.read_range(&read, deadline).await
        } else {
            coordinator.read_candidates(&read, found, deadline).await
        };
        let merged = merged.map_err(|error| errors::of_read(&error))?;
        page.on_rows(merged.rows, merged.resume_after)?;
    }
    Ok(page)
}
