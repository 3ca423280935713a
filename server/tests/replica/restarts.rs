//! Rows stay usable although every crash adds an actor to them.

use repair::version::{
    CellEdit, CellWrite, Change, Columns, Expiry, RowEdit, SafeRule, VersionVector,
};

use super::store::{Store, key, write};

const CRASHES: usize = 1_500;
const COLUMN: u32 = 1;

#[test]
fn busy_rows_and_a_counter_are_right_after_many_crashes() {
    let update = |edit, has_counters| {
        let edits = vec![(COLUMN, edit)];
        let cells = CellWrite { edits, ..CellWrite::new(RowEdit::Update, has_counters) };
        write(&VersionVector::default(), Change::from(cells))
    };
    let mut store = Store::new(1);
    for count in 1..=CRASHES as u64 {
        let seen = store.row(&key(0)).unwrap_or_default();
        let insert = Change::Insert { columns: Columns::default(), marker: Expiry::Never };
        let set = update(CellEdit::Value(Some(count.to_be_bytes().to_vec().into())), false);
        let writes = [write(seen.vector(), insert), set, update(CellEdit::Add(1), true)];
        for (row, write) in (0..).zip(writes) {
            store.stamp(key(row), write, SafeRule).unwrap();
        }
        store.disk.crash(0);
        store = store.restarted();
        store.committer.confirm();
    }
    let rows = [0, 1, 2].map(|row| store.row(&key(row)).unwrap());
    for (row, (versions, actor_bytes)) in rows.iter().zip([(1, 21), (1, 21), (CRASHES, 52)]) {
        assert_eq!((row.vector().len(), row.versions().len()), (CRASHES, versions));
        assert!(row.encode().len() < CRASHES * actor_bytes, "{} bytes", row.encode().len());
    }
    for row in &rows[1..] {
        let value = row.fold().cell(COLUMN, 0).unwrap().value.clone().unwrap();
        assert_eq!(value[..], (CRASHES as u64).to_be_bytes());
    }
}
