// Package standby keeps a data directory at the newest snapshot in a bucket, and prepares it for a
// broker after a disaster. It only reads the bucket.
//
// It guarantees:
//
//   - After the first update, the directory holds one complete snapshot. After a crash, the next
//     Open or Promote restores that state without the bucket.
//   - The snapshot's number only rises, and its cluster ID never changes.
//   - A directory whose log has been opened for writing is never updated again.
//
// follower.go and replica.go choose snapshots, download.go writes their files, directory.go
// switches between them, and promote.go hands the directory to a broker.
package standby
