package restored

import "path/filepath"

// lockName is the file that a store locks. It stays from start to start, and no archive has it.
const lockName = "lock"

// Origin returns a text that a copy of the directory does not share with it, or "" if the system
// tells none. Renaming the directory, or changing its owner, keeps the text.
func Origin(dir string) string { return birthOf(filepath.Join(dir, lockName)) }
