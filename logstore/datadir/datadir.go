// Package datadir defines the data directory's file names that several packages need. They are part
// of the on-disk format and must not change (docs/internals/log-format.md).
package datadir

const (
	// These suffixes end the names of the log's files.
	SegmentSuffix    = ".seg"
	SpareSuffix      = ".spare"
	CheckpointSuffix = ".ckpt"

	// Reserve reserves space for a full disk. The log and the replicated log each have one.
	Reserve = "reserve"
	// CleaningReserve holds the space in which the log rewrites a segment.
	CleaningReserve = "reserve-cleaning"

	// Restoring exists while the files are an incomplete copy of a log, which must not be opened.
	Restoring = "restoring"

	// AsidePrefix begins the name of a folder with data that a node has replaced.
	AsidePrefix = "aside-"
)
