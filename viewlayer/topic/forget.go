package topic

// forgetSample is how many entries ForgetDeleted checks. A caller adds one entry for each call, so
// the entries of deleted topics stay a fraction of the others.
const forgetSample = 4

// ForgetDeleted calls forget for those of a few random entries whose topics are deleted. A node is
// not told when another node deletes a topic, so a map of per-topic state calls this before it adds
// an entry. forget must delete the entry.
func ForgetDeleted[K comparable, V any](entries map[K]V, exists func(K) bool, forget func(K)) {
	left := forgetSample
	for key := range entries {
		if !exists(key) {
			forget(key)
		}
		if left--; left == 0 {
			return
		}
	}
}
