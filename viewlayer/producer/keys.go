package producer

import (
	"encoding/binary"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
)

const (
	idsKey         = "p/ids"
	restoredKey    = "p/restored"
	producerPrefix = "p/s/"

	valueVersion = 1 // the first byte of every value
)

func producerKey(sh logstore.Shard, id int64) string {
	b := append(make([]byte, 0, len(producerPrefix)+16), producerPrefix...)
	b = binary.BigEndian.AppendUint64(b, uint64(sh))
	return string(binary.BigEndian.AppendUint64(b, uint64(id)))
}

func parseProducer(key string) (sh logstore.Shard, id int64, ok bool) {
	rest, ok := strings.CutPrefix(key, producerPrefix)
	if !ok || len(rest) != 16 {
		return 0, 0, false
	}
	return logstore.Shard(binary.BigEndian.Uint64([]byte(rest))), int64(binary.BigEndian.Uint64([]byte(rest[8:]))), true
}
