//go:build !linux || portable

package logbench

import "os"

// syncData forces what was written to a file to the disk.
func syncData(f *os.File) error { return f.Sync() }

// dropPageCache does nothing, because not every system can drop the cached pages of a file. The
// measurement then says that it read from memory.
func dropPageCache(string) error { return nil }

// isTmpfs returns false, because systems name their file systems differently. It only decides
// whether a warning is printed.
func isTmpfs(string) bool { return false }
