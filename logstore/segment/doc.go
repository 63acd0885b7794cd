// Package segment encodes and decodes the log's segment files.
//
// A segment file has a header and a sequence of entries. Sealing adds an index of the batches in
// those entries. Until then the index is in memory (MemIndex), and a header of zeros follows the
// last entry. docs/internals/log-format.md describes every byte.
//
// This package treats an entry as a sequence number, opaque metadata and batches, and a shard as a
// sort key. Package logstore interprets the metadata.
//
// Readers never accept a corrupt entry or index block, and never allocate more than the file's
// size, whatever a length field says. Scanner reports where the entries end and why. Package
// logstore decides whether that is a torn write or corruption (recover.go).
//
// Start with entry.go (framing), then memindex.go and sealed.go (the two forms of the index).
package segment
