//! Tests of the `disk::room` module.

use std::io::ErrorKind;
use std::path::Path;

use prism_raft::internals::DiskSpace;

#[test]
fn a_full_disk_is_waited_for_and_other_errors_are_not() {
    let room = DiskSpace::default();
    let mut tries = 0;
    let answer = room.wait(Path::new("f"), || {
        tries += 1;
        assert_eq!(room.is_full(), tries > 1);
        if tries < 3 {
            Err(ErrorKind::StorageFull.into())
        } else {
            Ok(tries)
        }
    });
    assert_eq!(answer.unwrap(), 3);
    assert!(!room.is_full());
    let answer = room.wait(Path::new("f"), || {
        Err::<(), _>(ErrorKind::BrokenPipe.into())
    });
    assert_eq!(answer.unwrap_err().kind(), ErrorKind::BrokenPipe);
    room.close();
    let answer = room.wait(Path::new("f"), || {
        Err::<(), _>(ErrorKind::StorageFull.into())
    });
    assert_eq!(answer.unwrap_err().kind(), ErrorKind::StorageFull);
}
