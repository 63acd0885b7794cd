package kafka

import (
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A recursive type would overflow the stack here, instead of in the broker.
func TestEveryKafkaTypeIsSearchedForStrings(t *testing.T) {
	t.Parallel()
	for key := range int16(kmsg.MaxKey + 1) {
		if req := kmsg.RequestForKey(key); req != nil {
			hasStrings(reflect.TypeOf(req))
			hasStrings(reflect.TypeOf(req.ResponseKind()))
		}
	}
	if hasStrings(reflect.TypeFor[[]kmsg.FetchRequestTopicPartition]()) || !hasStrings(reflect.TypeFor[[]kmsg.OffsetCommitRequestTopicPartition]()) {
		t.Error("the partitions of a fetch have no strings, and those of a commit have their metadata")
	}
}
