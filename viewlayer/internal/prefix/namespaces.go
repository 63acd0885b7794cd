package prefix

import (
	"strings"

	"github.com/polylog-broker/polylog/logstore"
)

// Namespaces returns the namespaces in the keys that consist of a prefix, a byte with a length, a
// namespace and a rest. It reads one key of each namespace.
func Namespaces(s *logstore.Store, prefix string) (names []string) {
	for from := prefix; ; {
		key, _, _ := s.Seek(from)
		rest, found := strings.CutPrefix(key, prefix)
		if !found || rest == "" || len(rest) <= int(rest[0]) {
			return names
		}
		sized := rest[:1+int(rest[0])]
		names = append(names, sized[1:])
		from = after(prefix + sized)
	}
}

// after returns the smallest string that is greater than all keys with a prefix.
func after(prefix string) string {
	next := []byte(prefix)
	for next[len(next)-1] == 0xff {
		next = next[:len(next)-1]
	}
	next[len(next)-1]++
	return string(next)
}
