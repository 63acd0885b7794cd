// Package tier decides what goes to the bucket and what leaves it. The log itself makes objects and
// reads them (logstore.Store.Offload).
//
// The Uploader moves records that are past their local retention, and merges the packs of direct
// topics. The Owner makes sure that only one copy of a log writes to the bucket, deletes objects
// that nothing needs any more, and uploads the snapshots from which Restore brings back a broker.
//
// A log's objects are below its cluster id:
//
//	ID/round                  names the copy of the log that owns the bucket
//	ID/objects/SWEEP-...      records, named by the manifest
//	ID/packs/SWEEP/NODE-...   batches of direct topics, named by stubs
//	ID/snapshots/ROUND        the list of a snapshot's files and their pieces
//	ID/pieces/SHA256          a part of such a file
//	ID/trials/NODE            exists while Owner.Try runs
//
// The package's keys in the log begin with "tier/".
package tier
