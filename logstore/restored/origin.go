package restored

import "path/filepath"

// lockName is the file that a store locks. It persists across restarts, and is in no backup.
const lockName = "lock"

// Origin returns an identifier that differs between a directory and any copy of it, or "" if the
// system provides none. Renaming the directory, or changing its owner, does not change the
// identifier.
func Origin(dir string) string { return birthOf(filepath.Join(dir, lockName)) }
