// Package cluster replicates the log across nodes. It implements logstore.Sequencer on a NATS
// JetStream stream, called the replicated log. The NATS servers are either embedded in the nodes or
// external. The package also tracks membership, elects a leader, measures clock skew, and copies
// the log to joining nodes. It is independent of topics and protocols.
//
//	Commit -> sender -> chunk -> stream (Raft, every replica syncs) -> on each node:
//	roster accepts the chunk -> the log applies it -> the proposing node responds
//
// A chunk is a batch of one node's proposed transactions. Large chunks, called bodies, are sent
// directly to the nodes, and the stream carries only a reference to each.
//
// Guarantees:
//
//   - A proposal that a node reports as committed is on disk on a majority of the replicas.
//   - All nodes apply the same proposals exactly once and in the same order, even if NATS loses or
//     duplicates messages.
//   - A node starts a new epoch each time it joins. Once that epoch has ended, any further
//     proposals from it have no effect.
//   - A node that finds a gap or corruption in the stream stops instead of skipping it.
//
// The stream is trusted only to order messages, and is trimmed once every node has applied it.
// Package internal/roster defines the formats of chunks and bodies, and detects duplicates,
// reordering and corruption. Package internal/natsd isolates our assumptions about NATS internals.
//
// Start with internal/roster, then read the first two rows:
//
//	sender.go, replicatedlog.go       sending to the replicated log, and following it
//	node.go, membership.go            the node lifecycle, and the leader's duties
//	heartbeat.go, view.go             heartbeats, and the cluster view built from them
//	situation.go                      the snapshot on which a node bases its decisions
//	copy.go, receive.go               copying a log to another node
//	admit.go, prepare.go              deciding whether a data directory may join
//	dismissal.go                      keeping removed and replaced nodes out
//	founding.go, recover.go           creating the replicated log, and preparing a log for a new one
//	free_space.go, shrink.go                full disks
//	hung.go, slowdisks.go             hung disks, and longer JetStream timeouts for slow disks
//	heal.go, damaged.go               corruption
//	clock.go                          clock skew
//	ship.go, bodies.go, bodystore.go  sending and storing bodies
//	ended.go, succession.go           telling dead nodes from silent ones, and calling elections
//	deadlock.go                       elections blocked by a replica that is catching up
//	links.go                          network partitions
//	window.go, probes.go              congestion control
//	rounds.go, notices.go             sharing fsyncs between writers
//	external.go                       failing over from a frozen server in cluster.nats
//
// # Reasons and limits
//
//   - NATS does not fsync the directory of a new file. ext4, XFS and Btrfs are safe all the same: a
//     copy of the block device taken right after the fsync contains the file. That includes ext4
//     with data=writeback, with fast_commit and without a journal. On other file systems, the
//     newest file may be at risk until the kernel writes the directory.
//   - If an entry is unreadable on the stream's Raft leader, any replica that still needs the entry
//     gets stuck. That replica counts as lagging and cannot become Raft leader, and its node may
//     not become ready. This is hard to diagnose, because NATS does not report which disk is at
//     fault. If a record's length field is corrupt, it does not even report a checksum error.
//   - Before a node proposes to remove a member, it confirms with a test write that the cluster has
//     a majority. A proposal cannot be withdrawn, so a removal requested during an outage could
//     otherwise take effect much later.
//   - A jump in one clock has no effect, but a majority of wrong clocks prevails. When a running
//     node adjusts to the majority's time, its consumer and session timeouts shift too, and may
//     fire early or late once.
//   - Fast publishers could fill a disk before the next heartbeat reports it. The nodes therefore
//     divide the fullest disk's remaining space among themselves, and each accepts only its share
//     of messages until the next heartbeat. New segment files and cleaning never use the last
//     storage.free_min bytes.
//   - Close to the disk alarm threshold, a publish waits until three times its size is free. This
//     is because a message is briefly stored in three places: the Raft log, the stream and the
//     local log.
//   - A node considers its NATS server hung after twice storage.disk_timeout, but at least 10 s. If
//     the server then fails to stop within 20 s, the node exits. Both timeouts are extended while
//     the disk or CPU is busy. A setting of 0 disables this check.
//   - A node's lag (lagmeter.go, readable.go) excludes the fsyncs of the replicated log itself, so
//     dispatch continues in a cluster where all fsyncs take 100 ms.
//   - A nearly full replicated log is trimmed even if a stuck minority still needs its entries.
//     Normally an entry is kept until no member needs it. Above seven eighths of
//     cluster.stream_bytes, trimming ignores members that are offline or have made no progress for
//     30 s, as long as a majority remains.
//   - A NATS server that holds a lock too long counts as failed. nats-server 2.15.3 uses a record's
//     sequence number before verifying its checksum (indexCacheBuf). One flipped bit can make it
//     mark billions of sequence numbers as deleted while holding the store's lock. The node
//     therefore acquires the server's locks once a second, and treats a wait as a fault unless a
//     slow disk explains it.
//   - Heartbeats travel outside the stream, because they carry what is needed when writes fail:
//     free space, disk latency and broken network paths.
//   - An unfit node stays eligible for election. As a Raft observer, a stale view of the network
//     could leave the cluster without a candidate.
//   - A new Raft leader sends heartbeats every 25 ms until a majority has its first entry, because
//     it accepts no write before then.
//   - Creating or deleting a JetStream consumer can block Raft traffic between two servers until
//     its fsyncs finish.
package cluster
