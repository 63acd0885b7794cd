package session

import (
	"encoding/binary"
	"iter"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
)

// The package comment lists the keys.
const (
	sessionPrefix  = "m/s/"
	ownerPrefix    = "m/o/"
	duePrefix      = "m/d/"
	filterPrefix   = "m/f/"
	groupPrefix    = "m/g/"
	retainedPrefix = "m/r/"
	largePrefix    = "m/l/"
	rulesKey       = "m/u"

	identityPart = "u"
	willPart     = "w"
	filterPart   = "f"
	progressPart = "p"
	incomingPart = "i"
	claimPart    = "c"
	requeuedPart = "r"
	chunkPart    = "q"
	turnsPart    = "t"
	passedPart   = "o"
	renewedPart  = "n"

	// pastText sorts after every UTF-8 string.
	pastText = "\xff"
)

func scoped(namespace, name string) string {
	return string([]byte{byte(len(namespace))}) + namespace + name
}

func unscoped(s string) (namespace, name string) { return s[1 : 1+int(s[0])], s[1+int(s[0]):] }

type sessionID string

func (id sessionID) namespace() string {
	namespace, _ := unscoped(string(id))
	return namespace
}

func (id sessionID) client() string {
	_, client := unscoped(string(id))
	return client
}

// key returns the key of a part of the session. The header's part is empty.
func (id sessionID) key(part string) string { return sessionPrefix + string(id) + "\x00" + part }

func (id sessionID) ownerKey(process string) string {
	return ownerPrefix + process + "\x00" + string(id)
}

func (id sessionID) dueKey(millis int64) string {
	return duePrefix + sortable(millis) + string(id)
}

func (id sessionID) filterKey(f filter) string {
	return filterPrefix + string(f.group(id.namespace())) + id.client()
}

// groupID is a filter with its namespace and share name.
type groupID string

func (id groupID) key(part string) string { return groupPrefix + string(id) + part }

type location struct {
	shard  logstore.Shard
	offset int64
}

const (
	numberBytes   = 8
	locationBytes = 2 * numberBytes
)

func (l location) text() string { return sortable(int64(l.shard)) + sortable(l.offset) }

func parseLocation(s string) location {
	return location{logstore.Shard(parseSortable(s)), parseSortable(s[numberBytes:])}
}

func sortable(n int64) string {
	var b [numberBytes]byte
	binary.BigEndian.PutUint64(b[:], uint64(n))
	return string(b[:])
}

func parseSortable(s string) int64 { return int64(binary.BigEndian.Uint64([]byte(s[:numberBytes]))) }

// under yields the keys with a prefix, without that prefix, and their values. It sees concurrent
// changes, because taking a snapshot for each of many short scans would slow down every writer.
func (v *View) under(prefix string) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		for from := prefix; ; {
			key, value, _ := v.store.Seek(from)
			rest, ok := strings.CutPrefix(key, prefix)
			if !ok || !yield(rest, value) {
				return
			}
			from = key + "\x00"
		}
	}
}

func (v *View) anyUnder(prefix string) bool {
	key, _, _ := v.store.Seek(prefix)
	return strings.HasPrefix(key, prefix)
}
