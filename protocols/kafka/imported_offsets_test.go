package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/group"
)

func TestAGroupWaitsForItsImportedOffsets(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	b := startBroker(t, nil)
	ctx, tp := t.Context(), b.topic("orders", nil)
	check(b.opts.Topics.BeginImport(ctx, tp, "source"))
	tp, err := b.opts.Topics.FindID(tp.ID)
	check(err)
	expect := func(name string, code int16, offset int64) {
		t.Helper()
		asked := []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0}}}
		resp := b.dial().ask(&kmsg.OffsetFetchRequest{Version: 7, Group: name, Topics: asked}).(*kmsg.OffsetFetchResponse)
		if resp.ErrorCode != code || code == codeNone && resp.Topics[0].Partitions[0].Offset != offset {
			t.Errorf("%s gets %+v", name, resp)
		}
	}
	for _, name := range []string{"early", "abandoned"} {
		check(b.opts.Groups.ExpectImport(ctx, name, tp))
		expect(name, codeCoordinatorLoadInProgress, 0)
	}
	expect("new", codeNone, -1)
	check(b.opts.Groups.Import(ctx, "early", tp, []group.Bookmark{{Offset: 0}}))
	expect("early", codeNone, 0)
	check(b.opts.Topics.EndImport(ctx, tp))
	expect("abandoned", codeNone, -1)
}
