package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/group"
)

func TestAGroupWaitsForItsImportedOffsetsAndKeepsItsRewinds(t *testing.T) {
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
		if p := resp.Topics[0].Partitions[0]; resp.ErrorCode != code || p.ErrorCode != code || p.Offset != offset {
			t.Errorf("%s gets %+v", name, resp)
		}
	}
	for _, name := range []string{"early", "abandoned"} {
		check(b.opts.Groups.ExpectImport(ctx, name, tp))
		expect(name, codeCoordinatorLoadInProgress, -1)
	}
	expect("new", codeNone, -1)
	importTo := func(offset, kept int64) {
		t.Helper()
		if isRewound, err := b.opts.Groups.Import(ctx, "early", tp, []group.Bookmark{{Offset: offset}}); err != nil || isRewound != (kept < offset) {
			t.Errorf("importing offset %d: %v, %v", offset, isRewound, err)
		}
		expect("early", codeNone, kept)
	}
	importTo(0, 0)

	// The importer repeats its announcement when an empty topic gets records.
	check(b.opts.Groups.ExpectImport(ctx, "early", tp))
	check(b.opts.Groups.CheckImported("early", tp))

	// A rewind holds until the source is rewound too, or has passed it.
	rewind := func() {
		txn, err := b.opts.Groups.Committing("early", tp, 0, []int64{2})
		check(err)
		_, err = b.opts.Store.Commit(ctx, txn)
		check(err)
	}
	importTo(12, 12)
	rewind()
	importTo(12, 2)
	importTo(10, 2)
	importTo(13, 13)
	rewind()
	importTo(2, 2)
	importTo(8, 8)

	check(b.opts.Topics.EndImport(ctx, tp))
	expect("abandoned", codeNone, -1)
}
