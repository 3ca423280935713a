use std::fs;
use std::path::Path;

use super::*;
use crate::fixture::{file_names, open_store, running_replica};
use crate::store::rocks::RocksOptions;
use crate::store::simulated::{MemoryDisk, Room};
use crate::store::{OpenStore, open};

fn rewriter_of(opened: OpenStore) -> Rewriter {
    let replica = running_replica(opened);
    Rewriter::new(Arc::clone(replica.engine()), replica.commits().clone(), false).unwrap()
}

async fn run_until(rewriter: &Rewriter, is_reached: fn(&RewriteStatus) -> bool) -> RewriteStatus {
    let reached = async {
        loop {
            match rewriter.status().filter(is_reached) {
                Some(status) => return status,
                None => sleep(POLL_PAUSE).await,
            }
        }
    };
    tokio::select! {
        biased;
        () = rewriter.run() => panic!("the task never returns"),
        status = reached => status,
    }
}

#[tokio::test(start_paused = true)]
async fn a_rewrite_waits_for_disk_space_and_continues_after_a_crash() {
    let disk = MemoryDisk::new();
    let rewriter = rewriter_of(open_store(&disk, 1));
    assert_eq!(rewriter.status(), None);
    disk.set_room(Room::ReserveOnly);
    rewriter.start(7, &[KeyRange::all()]);
    let waiting = run_until(&rewriter, |status| status.obstacle.is_some()).await;
    assert!(waiting.obstacle.unwrap().contains("the disk is full"));
    assert_eq!(waiting.kept_files, None);

    disk.crash(0);
    disk.set_room(Room::Ample);
    let rewriter = rewriter_of(open_store(&disk, 1));
    let ended = run_until(&rewriter, |status| status.kept_files.is_some()).await;
    assert_eq!((ended.id, &ended.obstacle), (7, &None));

    disk.crash(0);
    let rewriter = rewriter_of(open_store(&disk, 1));
    rewriter.start(7, &[]);
    assert_eq!(rewriter.status(), Some(ended));
    rewriter.start(8, &[]);
    assert_eq!(rewriter.status().unwrap().kept_files, None);
}

#[tokio::test(start_paused = true)]
async fn only_the_damaged_stores_whose_rows_others_had_are_emptied() {
    let home = tempfile::tempdir().unwrap();
    let rewriter = rewriter_of(open(home.path(), &RocksOptions::default(), &mut || 1).unwrap());
    let files = [
        "rows.damaged-1/7.sst",
        "rows.damaged-2/LOSS",
        "rows.damaged-2/RECOVERED",
        "rows.damaged-3/RECOVERED",
        "rows.damaged-3/7.sst",
        "rows.damaged-3/unreadable/7.sst",
        "rows/unreadable/8.log",
    ];
    for file in files.map(|file| home.path().join(file)) {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "").unwrap();
    }
    rewriter.start(7, &[KeyRange::all()]);
    let ended = run_until(&rewriter, |status| status.kept_files.is_some()).await;
    let kept = ended.kept_files.unwrap();
    let kept: Vec<_> = kept.iter().map(Path::new).collect();
    let expected = ["rows.damaged-1", "rows.damaged-2", "rows/unreadable"];
    assert_eq!(kept, expected.map(|name| home.path().join(name)));
    assert_eq!(file_names(&home.path().join("rows.damaged-1")), ["7.sst"]);
    assert_eq!(file_names(&home.path().join("rows.damaged-3")), ["RECOVERED"]);
}
