package harness

import "path/filepath"

// EagerPacks returns the environment of a broker whose direct topics write every batch of 4 KiB to
// a directory.
func EagerPacks(bucket string) []string {
	return []string{"POLYLOG_TIER_URL=" + bucket, "POLYLOG_TIER_DIRECT_MIN=4KiB"}
}

// Packs returns the files of the packs in a directory that is a bucket.
func Packs(bucket string) []string {
	files, _ := filepath.Glob(filepath.Join(bucket, "*", "packs", "*", "*")) // the pattern is sound
	return files
}
