package logstore

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// slideTxn returns a slide over the jobs in from <= offset < to, with a lot for each count.
func (x *table) rangeClaimTxn(from, to int64, counts ...int64) Txn {
	s := &RangeClaim{Shard: x.jobs, Cursor: "cursor", Window: Range{From: from, To: to}, Receipts: x.receipts, ReceiptKey: []byte("key")}
	for i, n := range counts {
		s.Lots = append(s.Lots, Lot{Count: n, Template: []byte(string(rune('a'+i)) + ":" + ReceiptFirst + "+" + ReceiptCount)})
	}
	return Txn{RangeClaim: s}
}

// expectSlide commits txn, and checks its receipts. An empty want means a conflict.
func (x *table) expectRangeClaim(txn Txn, want string) Result {
	x.Helper()
	res, err := x.s.Commit(x.Context(), txn)
	if want == "" != errors.Is(err, ErrConflict) || want != "" && err != nil {
		x.Fatalf("the slide gives %v, want %q", err, want)
	}
	x.expect(want, Put("other", nil))
	return res
}

func TestRangeClaimsGetConsecutiveOffsetsWithinTheirWindows(t *testing.T) {
	t.Parallel()
	x := newTable(t)
	x.expect("", x.add(10))
	x.expectRangeClaim(x.rangeClaimTxn(1, 9, 1), "") // the cursor is before the window
	x.expectRangeClaim(x.rangeClaimTxn(0, 6, 2, 1), "a:0+2 b:2+1")
	res := x.expectRangeClaim(x.rangeClaimTxn(0, 6, 2, 5, 1), "a:3+2 b:5+1")
	if res.RangeClaimed != (Range{From: 3, To: 6}) || res.Base(0) != 2 {
		t.Errorf("the slide has %v, and its first receipt the offset %d", res.RangeClaimed, res.Base(0))
	}
	x.expectRangeClaim(x.rangeClaimTxn(0, 6, 1), "") // the cursor is after the window
	x.expect("", Delete(x.jobs, Range{From: 6, To: 7}, Range{From: 9, To: 10}))
	x.expectRangeClaim(x.rangeClaimTxn(6, 20, 5), "a:7+2")
	x.expectRangeClaim(x.rangeClaimTxn(6, 20, 5), "") // no live offset is left

	late := x.follow(vfs.NewMem())
	if err := late.CatchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, want := x.s.Hash()
	if _, got := late.Hash(); got != want {
		t.Error("a follower has computed another state")
	}
}

func TestRangeClaimDeletesWithoutAReceipt(t *testing.T) {
	t.Parallel()
	x := newTable(t)
	x.expect("", x.add(5))
	txn := x.rangeClaimTxn(0, 5, 2, 1)
	txn.RangeClaim.Lots[0] = Lot{Count: 2, Deletes: true}
	x.expectRangeClaim(txn, "b:2+1")
	if first, _, _ := x.s.Bounds(x.jobs); first != 2 {
		t.Errorf("the first live offset is %d", first)
	}
}

func TestRangeClaimThatFailsChangesNothing(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(*Txn){
		"a condition fails":     func(txn *Txn) { txn.If = []Condition{KeyAbsent("rules")} },
		"the window is missed":  func(txn *Txn) { txn.RangeClaim.Window.From = 1 },
		"the shard is gone":     func(txn *Txn) { txn.RangeClaim.Shard = 99 },
		"the receipts are gone": func(txn *Txn) { txn.RangeClaim.Receipts = 99 },
	} {
		x := newTable(t)
		x.expect("", x.add(5))
		txn := x.rangeClaimTxn(0, 5, 1)
		txn.Do = []Op{Put("turn", nil)}
		spoil(&txn)
		x.expectRangeClaim(txn, "")
		if x.s.Count("turn")+x.s.Count("cursor") > 0 {
			t.Errorf("%s, but a key was written", name)
		}
	}
}

func TestRangeClaimOutsideTheFormatIsInvalid(t *testing.T) {
	t.Parallel()
	x := newTable(t)
	x.expect("", x.add(5))
	for name, spoil := range map[string]func(*Txn){
		"no lots":           func(txn *Txn) { txn.RangeClaim.Lots = nil },
		"an empty lot":      func(txn *Txn) { txn.RangeClaim.Lots[0].Count = 0 },
		"too many lots":     func(txn *Txn) { txn.RangeClaim.Lots = slices.Repeat(txn.RangeClaim.Lots, 4097) },
		"a huge template":   func(txn *Txn) { txn.RangeClaim.Lots[0].Template = make([]byte, MaxValue) },
		"a reserved cursor": func(txn *Txn) { txn.RangeClaim.Cursor = ManifestPrefix },
		"a deletion":        func(txn *Txn) { txn.Do = []Op{DropShard(x.jobs)} },
	} {
		txn := x.rangeClaimTxn(0, 5, 1)
		spoil(&txn)
		if _, err := x.s.Commit(t.Context(), txn); !errors.As(err, new(*InvalidError)) {
			t.Errorf("a slide with %s gives %v", name, err)
		}
	}
}

func sampleRangeClaim() *Txn {
	return &Txn{RangeClaim: &RangeClaim{
		Shard: 300, Cursor: "c", Window: Range{From: 2, To: 5}, Receipts: 1, ReceiptKey: []byte("k"), Time: -1,
		Lots: []Lot{{Count: 1, Template: []byte("t")}, {Count: 2, Template: []byte{}, Deletes: true}},
	}}
}

func TestRangeClaimIsLaidOutAsDrawn(t *testing.T) {
	t.Parallel()
	want := "\x05" + strings.Repeat("\x00", 16) + "\x00\x00" + "\xac\x02\x01c\x04\x0a" + "\x01\x01k\x01" + "\x02" + "\x02\x01t\x00" + "\x04\x00\x01"
	if got := encodeProposal(nil, ProposalID{}, sampleRangeClaim()); string(got) != want {
		t.Fatalf("got  %x\nwant %x", got, want)
	}
	if _, got, err := decodeProposal([]byte(want)); err != nil || !reflect.DeepEqual(&got, sampleRangeClaim()) {
		t.Errorf("it is read as %+v, %v", got.RangeClaim, err)
	}
	for n := range want {
		if _, _, err := decodeProposal([]byte(want[:n])); !errors.As(err, new(*InvalidError)) {
			t.Errorf("its first %d bytes give %v", n, err)
		}
	}
}
