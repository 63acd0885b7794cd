package cutover

// RollbackMark begins the metadata of the offsets that a rollback commits for its group.
const RollbackMark = "rollback"
