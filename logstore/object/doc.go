// Package object encodes the objects in which a bucket keeps remote records. An object holds the
// batches of one shard between two offsets, and never changes. All integers are big-endian.
//
//	blocks   whole batches, about 1 MiB of them; a larger batch is a block of its own
//	index    for each block: int64 the offset behind it, int64 its newest timestamp,
//	         uint64 records, uint32 bytes, uint32 CRC-32C
//	footer   uint64 shard, int64 first offset, uint32 blocks, uint32 version, "PLOGOBJT"
//
// The log keeps an Info for each object. It has the checksum of index and footer, which have those
// of the blocks, the shard and the offsets. A reader therefore returns the bytes that were written
// for that Info, or an error. No input makes it panic, or allocate more than the Info's Size.
package object
