// Package tier decides when data is uploaded to the bucket and deleted from it. The log itself
// writes and reads the objects (logstore.Store.Offload).
//
// The Uploader offloads records that are past their local retention. It also merges packs, the
// objects to which direct topics upload new batches.
//
// The Owner makes sure that only one copy of a log writes to the bucket. It also deletes
// unreferenced objects, and uploads the snapshots from which Restore rebuilds a broker.
//
// A log's objects are prefixed with its cluster ID:
//
//	ID/round                  names the copy of the log that owns the bucket
//	ID/objects/SWEEP-...      records, named by the manifest
//	ID/packs/SWEEP/NODE-...   batches of direct topics, named by remote references
//	ID/snapshots/ROUND        the list of a snapshot's files and their pieces
//	ID/pieces/SHA256          a part of such a file
//	ID/trials/NODE            exists while Owner.Try runs
//
// The package's keys in the log begin with "tier/".
//
// # Reasons and limits
//
//   - A single stalled or failed upload of a direct topic is not a bucket failure, and only its own
//     writes fall back to the log. The bucket's response time excludes the time spent sending the
//     data: if the network is congested, falling back to the log would only add load.
//   - A consumer cannot tell a failing bucket from an empty queue, so the broker logs the wait and
//     has an alert for it.
//   - ListOffsets looks up timestamps in the bucket too, for 16 partitions concurrently, and
//     supports the earliest local and latest tiered offsets. DescribeLogDirs reports local bytes.
//   - Two snapshots are kept: the newest, and the latest earlier snapshot that is still intact. An
//     adoption also spares up to eight snapshots that are newer than the adopting log, for
//     tier.keep. Meanwhile it keeps the pieces that this process has not created, unless they
//     exceed 10,000. Their list may still arrive in a replica. A new owner skips a million rounds,
//     so that snapshots which reach a replica late have lower numbers than its own.
//   - tier.keep does not apply to the pieces of old snapshots, or the bucket would hold a whole
//     day's traffic. They are deleted immediately, or after five minutes with incremental
//     snapshots.
//   - If the connection breaks during a large upload, the broker cannot see the store's error. It
//     therefore resends the request with Expect: 100-continue, which lets the store respond before
//     the body is sent. The resend does not count as a retry. Normal uploads omit the header,
//     because it adds a second on stores that ignore it.
//   - The count and size of live objects are cached, because the unauthenticated /metrics endpoint
//     reports them. To compute them, a node scans the manifest, which has one key for each of up to
//     a million objects. All scrapes share the result for 20 µs per object, or 20 s for a million
//     objects. Exact totals would require a manifest lookup on every acknowledgement, because any
//     acknowledgement might delete an object's last live record.
//   - After a bucket failure, writes go through the replicated log until a background probe
//     succeeds. If the node retried real writes after a fixed backoff instead, publishers would
//     spend half their time waiting on a hung bucket.
//   - The broker does not verify a pack by reading it back, because that would double the confirm
//     latency. It sends Content-MD5 although the request signature covers the body, because
//     SeaweedFS does not check the body against the signature.
//   - Queues with a length limit or deduplication stay local. A publish to such a queue may have to
//     read its oldest messages, and a confirm must not depend on the bucket.
//   - Once a broker has used a bucket, it treats an empty bucket as an error. A wrong tier.url or a
//     lost mount would otherwise split the objects between two places.
//   - A snapshot's pieces are named by their SHA-256 hash, because a file name does not identify
//     the contents: files differ between nodes, and the open segment grows. After a restart, a node
//     reads its log once to find out which pieces it must upload.
//   - If the bucket has snapshots from several cluster ids, polylog tier restore makes the operator
//     choose one. Taking the newest would be unsafe, because it may come from a node that started
//     on an empty disk after the disaster.
package tier
