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
func (x *table) slideTxn(from, to int64, counts ...int64) Txn {
	s := &Slide{Shard: x.jobs, Cursor: "cursor", Window: Range{From: from, To: to}, Receipts: x.receipts, ReceiptKey: []byte("key")}
	for i, n := range counts {
		s.Lots = append(s.Lots, Lot{Count: n, Template: []byte(string(rune('a'+i)) + ":" + ReceiptFirst + "+" + ReceiptCount)})
	}
	return Txn{Slide: s}
}

// expectSlide commits txn, and checks its receipts. An empty want means a conflict.
func (x *table) expectSlide(txn Txn, want string) Result {
	x.Helper()
	res, err := x.s.Commit(x.Context(), txn)
	if want == "" != errors.Is(err, ErrConflict) || want != "" && err != nil {
		x.Fatalf("the slide gives %v, want %q", err, want)
	}
	x.expect(want, Put("other", nil))
	return res
}

func TestSlidesGetConsecutiveOffsetsWithinTheirWindows(t *testing.T) {
	t.Parallel()
	x := newTable(t)
	x.expect("", x.add(10))
	x.expectSlide(x.slideTxn(1, 9, 1), "") // the cursor is before the window
	x.expectSlide(x.slideTxn(0, 6, 2, 1), "a:0+2 b:2+1")
	res := x.expectSlide(x.slideTxn(0, 6, 2, 5, 1), "a:3+2 b:5+1")
	if res.Slid != (Range{From: 3, To: 6}) || res.Base(0) != 2 {
		t.Errorf("the slide has %v, and its first receipt the offset %d", res.Slid, res.Base(0))
	}
	x.expectSlide(x.slideTxn(0, 6, 1), "") // the cursor is after the window
	x.expect("", Delete(x.jobs, Range{From: 6, To: 7}, Range{From: 9, To: 10}))
	x.expectSlide(x.slideTxn(6, 20, 5), "a:7+2")
	x.expectSlide(x.slideTxn(6, 20, 5), "") // no live offset is left

	late := x.follow(vfs.NewMem())
	if err := late.CatchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, want := x.s.Hash()
	if _, got := late.Hash(); got != want {
		t.Error("a follower has computed another state")
	}
}

func TestSlideDeletesWithoutAReceipt(t *testing.T) {
	t.Parallel()
	x := newTable(t)
	x.expect("", x.add(5))
	txn := x.slideTxn(0, 5, 2, 1)
	txn.Slide.Lots[0] = Lot{Count: 2, Deletes: true}
	x.expectSlide(txn, "b:2+1")
	if first, _, _ := x.s.Bounds(x.jobs); first != 2 {
		t.Errorf("the first live offset is %d", first)
	}
}

func TestSlideThatFailsChangesNothing(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(*Txn){
		"a condition fails":     func(txn *Txn) { txn.If = []Condition{KeyAbsent("rules")} },
		"the window is missed":  func(txn *Txn) { txn.Slide.Window.From = 1 },
		"the shard is gone":     func(txn *Txn) { txn.Slide.Shard = 99 },
		"the receipts are gone": func(txn *Txn) { txn.Slide.Receipts = 99 },
	} {
		x := newTable(t)
		x.expect("", x.add(5))
		txn := x.slideTxn(0, 5, 1)
		txn.Do = []Op{Put("turn", nil)}
		spoil(&txn)
		x.expectSlide(txn, "")
		if x.s.Count("turn")+x.s.Count("cursor") > 0 {
			t.Errorf("%s, but a key was written", name)
		}
	}
}

func TestSlideOutsideTheFormatIsInvalid(t *testing.T) {
	t.Parallel()
	x := newTable(t)
	x.expect("", x.add(5))
	for name, spoil := range map[string]func(*Txn){
		"no lots":           func(txn *Txn) { txn.Slide.Lots = nil },
		"an empty lot":      func(txn *Txn) { txn.Slide.Lots[0].Count = 0 },
		"too many lots":     func(txn *Txn) { txn.Slide.Lots = slices.Repeat(txn.Slide.Lots, 4097) },
		"a huge template":   func(txn *Txn) { txn.Slide.Lots[0].Template = make([]byte, MaxValue) },
		"a reserved cursor": func(txn *Txn) { txn.Slide.Cursor = ManifestPrefix },
		"a deletion":        func(txn *Txn) { txn.Do = []Op{DropShard(x.jobs)} },
	} {
		txn := x.slideTxn(0, 5, 1)
		spoil(&txn)
		if _, err := x.s.Commit(t.Context(), txn); !errors.As(err, new(*InvalidError)) {
			t.Errorf("a slide with %s gives %v", name, err)
		}
	}
}

func sampleSlide() *Txn {
	return &Txn{Slide: &Slide{
		Shard: 300, Cursor: "c", Window: Range{From: 2, To: 5}, Receipts: 1, ReceiptKey: []byte("k"), Time: -1,
		Lots: []Lot{{Count: 1, Template: []byte("t")}, {Count: 2, Template: []byte{}, Deletes: true}},
	}}
}

func TestSlideIsLaidOutAsDrawn(t *testing.T) {
	t.Parallel()
	want := "\x05" + strings.Repeat("\x00", 16) + "\x00\x00" + "\xac\x02\x01c\x04\x0a" + "\x01\x01k\x01" + "\x02" + "\x02\x01t\x00" + "\x04\x00\x01"
	if got := encodeProposal(nil, ProposalID{}, sampleSlide()); string(got) != want {
		t.Fatalf("got  %x\nwant %x", got, want)
	}
	if _, got, err := decodeProposal([]byte(want)); err != nil || !reflect.DeepEqual(&got, sampleSlide()) {
		t.Errorf("it is read as %+v, %v", got.Slide, err)
	}
	for n := range want {
		if _, _, err := decodeProposal([]byte(want[:n])); !errors.As(err, new(*InvalidError)) {
			t.Errorf("its first %d bytes give %v", n, err)
		}
	}
}
