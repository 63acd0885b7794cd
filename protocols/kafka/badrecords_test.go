package kafka

import (
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestARefusedBatchNamesEachBadRecord(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	tp := b.topic("keys", func(s *topic.Spec) {
		s.Config = map[string]string{topic.ConfigCleanupPolicy: "compact", topic.ConfigTimestampAfter: "3600000"}
	})
	r := b.dial()
	refuse := func(codec record.Codec, count int32, keyless func(int32) bool, late int32) (code int16, named []int32) {
		builder := record.NewBuilder()
		builder.SetCodec(codec)
		for i := range count {
			key, at := []byte("k"), time.Now()
			if keyless(i) {
				key = nil
			}
			if i == late {
				at = at.Add(48 * time.Hour)
			}
			builder.Append(at.UnixMilli(), key, nil, nil)
		}
		raw, err := builder.AppendTo(nil)
		if err != nil {
			t.Fatal(err)
		}
		out := r.produce(tp, 0, raw)
		for _, bad := range out.ErrorRecords {
			named = append(named, bad.RelativeOffset)
		}
		return out.ErrorCode, named
	}
	two := func(i int32) bool { return i == 3 || i == 11 }
	for _, codec := range []record.Codec{record.None, record.Zstd} {
		if code, named := refuse(codec, 20, two, -1); code != codeInvalidRecord || !slices.Equal(named, []int32{3, 11}) {
			t.Errorf("%v, without keys: error %d for %v", codec, code, named)
		}
		if code, named := refuse(codec, 20, two, 19); code != codeInvalidTimestamp || !slices.Equal(named, []int32{3, 11, 19}) {
			t.Errorf("%v, and one too late: error %d for %v", codec, code, named)
		}
	}
	if code, named := refuse(record.Zstd, 2*badRecordsMax, func(int32) bool { return true }, -1); code != codeInvalidRecord || len(named) != badRecordsMax {
		t.Errorf("very many: error %d for %d records", code, len(named))
	}
	if p := r.fetch(tp, 0); p.HighWatermark != 0 {
		t.Errorf("%d records were stored", p.HighWatermark)
	}
}
