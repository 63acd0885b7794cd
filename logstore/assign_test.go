package logstore

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// table is a store of an outside order, with a shard that has a dispatch config.
type table struct {
	*testing.T
	order          *sharedOrder
	disk           *vfs.Mem
	s              *Store
	jobs, receipts Shard
	read           int64 // of the receipts
}

func newTable(t *testing.T, change ...func(*Options)) *table {
	x := &table{T: t, order: newSharedOrder(), disk: vfs.NewMem()}
	x.s = x.follow(x.disk, change...)
	x.jobs, x.receipts = newShard(t, x.s, "jobs"), newShard(t, x.s, "receipts")
	mustCommit(t, x.s, OpenDispatchConfig(x.jobs, x.dispatchConfig()), Put("rules", []byte("1")))
	return x
}

func (x *table) follow(disk vfs.FS, change ...func(*Options)) *Store {
	s := openMem(x, disk, append([]func(*Options){func(o *Options) { o.Sequencer = x.order }}, change...)...)
	x.Cleanup(func() { s.Close() }) // a test may have closed it
	return s
}

func (x *table) dispatchConfig() DispatchConfig {
	return DispatchConfig{
		Cursor: "cursor", Receipts: x.receipts, ReceiptKey: []byte("key"),
		While: []Condition{KeyIs("rules", []byte("1")), KeyAbsent("pause")}, Unless: []string{"open/"},
	}
}

func (x *table) request(name string, limit int64) []Op {
	registration := Registration{x.jobs, name}
	ops := []Op{registration.Request(limit, []byte(name+":"+ReceiptFirst+"+"+ReceiptCount))}
	if _, isTaken, _ := x.s.LookAt(registration); !isTaken {
		ops = append(ops, registration.Take())
	}
	return ops
}

func (x *table) ask(name string, limit int64) {
	x.Helper()
	if _, err := x.s.Commit(x.Context(), Txn{Do: x.request(name, limit), Assign: []Shard{x.jobs}}); err != nil {
		x.Fatal(err)
	}
}

func (x *table) add(n int) Op {
	return AppendBatch(x.jobs, batchOf(1, slices.Repeat([]string{"job"}, n)...))
}

// newReceipts returns the receipts since the last call.
func (x *table) newReceipts() (got []string) {
	for _, v := range values(x, x.s, x.receipts, x.read, 1<<20) {
		_, v, _ = strings.Cut(v, "=")
		got, x.read = append(got, v), x.read+1
	}
	return got
}

func (x *table) expect(want string, after ...Op) {
	x.Helper()
	mustCommit(x, x.s, after...)
	if got := strings.Join(x.newReceipts(), " "); got != want {
		x.Fatalf("the receipts are %q, want %q", got, want)
	}
}

func TestAnAppendServesTheRequestsInTurn(t *testing.T) {
	t.Parallel()
	x := newTable(t)
	x.ask("a", 2)
	x.ask("b", 100)
	x.ask("c", 7)
	x.expect("a:0+1", x.add(1))
	x.expect("b:1+1 c:2+1", x.add(2))
	x.expect("a:3+1 b:4+5 c:9+4", x.add(10))
	if count, isTaken, asks := x.s.LookAt(Registration{x.jobs, "a"}); count != 2 || !isTaken || asks {
		t.Errorf("a seat at its limit has %d; taken %v, asks %v", count, isTaken, asks)
	}
	x.expect("c:13+2", Registration{x.jobs, "b"}.Withdraw(), x.add(5))
	x.ask("a", 2) // a repeated request gets nothing more
	x.expect("")
	x.ask("a", 4)
	x.expect("a:15+2")
	x.ask("b", 100) // the cursor stops at the end
	x.expect("b:17+1")
	if cursor, _ := x.s.Get("cursor"); string(cursor) != "\x01\x00\x00\x00\x00\x00\x00\x00\x12" {
		t.Errorf("the cursor is %x", cursor)
	}
	if res := mustCommit(t, x.s, x.add(1)); res.Base(0) != 18 {
		t.Errorf("the append has the offset %d", res.Base(0))
	}
}

func TestOnlyLiveOffsetsAreAssigned(t *testing.T) {
	t.Parallel()
	x := newTable(t)
	x.expect("", x.add(10))
	x.expect("", TrimBefore(x.jobs, 2), Delete(x.jobs, Range{From: 4, To: 6}, Range{From: 9, To: 10}))
	for _, want := range []string{"a:2+2", "a:6+3", ""} {
		x.ask("a", 100)
		x.expect(want)
	}
}

func TestAClosedDispatchConfigAssignsNothing(t *testing.T) {
	t.Parallel()
	for name, closing := range map[string]func(*table) []Op{
		"it is removed":      func(x *table) []Op { return []Op{CloseDispatchConfig(x.jobs)} },
		"a key has changed":  func(*table) []Op { return []Op{Put("rules", []byte("2"))} },
		"a key has gone":     func(*table) []Op { return []Op{Remove("rules")} },
		"a key has come":     func(*table) []Op { return []Op{Put("pause", nil)} },
		"a prefix is in use": func(*table) []Op { return []Op{Put("open/7", nil)} },
		"the desk is cut off": func(x *table) []Op {
			v, _ := x.s.Get(dispatchConfigKey(x.jobs))
			return []Op{Put(dispatchConfigKey(x.jobs), v[:len(v)-1])}
		},
		"it has too many guards": func(x *table) []Op {
			return []Op{OpenDispatchConfig(x.jobs, DispatchConfig{Cursor: "cursor", Receipts: x.receipts, Unless: slices.Repeat([]string{"none"}, 17)})}
		},
		"its cursor is the log's key": func(x *table) []Op {
			return []Op{OpenDispatchConfig(x.jobs, DispatchConfig{Cursor: "deal/x", Receipts: x.receipts})}
		},
		"the receipts are gone": func(x *table) []Op {
			return []Op{OpenDispatchConfig(x.jobs, DispatchConfig{Cursor: "cursor", Receipts: 99})}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			x := newTable(t)
			x.ask("a", 5)
			if !x.s.IsDispatchConfigOpen(x.jobs) {
				t.Error("the desk is closed before")
			}
			x.expect("", append(closing(x), x.add(1))...)
			if x.s.IsDispatchConfigOpen(x.jobs) {
				t.Error("the desk is still open")
			}
		})
	}
}

func TestARequestNeedsARegistration(t *testing.T) {
	t.Parallel()
	x := newTable(t)
	x.expect("", Registration{x.jobs, "a"}.Request(5, nil), x.add(1))
}

// An older node applies the same keys, and knows nothing of them.
func TestOnlyAProposalOfVersion4Assigns(t *testing.T) {
	t.Parallel()
	x := newTable(t)
	x.ask("a", 5)
	if err := x.order.Propose(t.Context(), EncodeProposal(&Txn{Do: []Op{x.add(1)}})); err != nil {
		t.Fatal(err)
	}
	x.expect("", Put("other", nil))
	x.expect("a:0+2", x.add(1))
	mustCommit(t, x.s, AppendBatch(x.receipts, batchOf(1, "no desk")))
	var versions []int
	for _, p := range x.order.proposals[len(x.order.proposals)-4:] {
		versions = append(versions, VersionOf(p))
	}
	if !slices.Equal(versions, []int{1, 1, 4, 1}) {
		t.Errorf("the proposals have the versions %v", versions)
	}
}

func TestASingleNodeDoesNotAssign(t *testing.T) {
	t.Parallel()
	x := newTable(t, func(o *Options) { o.Sequencer = nil })
	x.ask("a", 5)
	x.expect("", x.add(1))
}

func TestDispatchOnAppendAddsLittleToAnEntry(t *testing.T) {
	t.Parallel()
	x := newTable(t)
	var ops []Op
	for i := range 500 {
		ops = append(ops, x.request(fmt.Sprintf("%0*d", 3+i%200, i), 1)...)
	}
	x.expect("", ops...)
	st, txn := newState(), Txn{Do: []Op{x.add(500)}}
	st.Apply(append(ops, CreateShard("jobs"), CreateShard("receipts"), OpenDispatchConfig(x.jobs, x.dispatchConfig()), Put("rules", []byte("1"))), &machine.Outcome{})
	before, _ := txn.validate()
	st.Apply(txn.Do, &machine.Outcome{})
	txn.Do = st.Assign(txn.Do, []Shard{x.jobs, x.jobs}, 1<<62, &machine.Outcome{})
	if after, err := txn.validate(); err != nil || after == before || after > before+machine.AssignBytes {
		t.Errorf("the entry grows from %d to %d bytes; error %v", before, after, err)
	}
	large := AppendBatch(x.jobs, batchOf(1, strings.Repeat("x", onAppendShardsMax)))
	x.expect("", large)
	if _, _, err := decodeProposal(EncodeProposal(&Txn{Do: []Op{large, large}, Assign: []Shard{x.jobs}})); err == nil {
		t.Error("a large proposal names a desk")
	}
}

func TestRequestsBeyondTheRoomComeNext(t *testing.T) {
	t.Parallel()
	x := newTable(t)
	huge := Registration{x.jobs, "000"}
	ops := []Op{huge.Take(), huge.Request(9, make([]byte, machine.AssignBytes))}
	for i := 1; i <= 300; i++ {
		ops = append(ops, x.request(fmt.Sprintf("%03d", i), 250)...)
	}
	mustCommit(t, x.s, append(ops, CloseDispatchConfig(x.jobs), x.add(1000))...)
	var got []string
	for len(got) < 300 {
		if _, err := x.s.Commit(t.Context(), Txn{Do: []Op{OpenDispatchConfig(x.jobs, x.dispatchConfig())}, Assign: []Shard{x.jobs}}); err != nil {
			t.Fatal(err)
		}
		some := x.newReceipts()
		if len(some) == 0 {
			t.Fatal("nothing is dealt")
		}
		got = append(got, some...)
	}
	for i, r := range got[:300] {
		if r != fmt.Sprintf("%03d:%d+1", i+1, i) {
			t.Fatalf("receipt %d is %q", i, r)
		}
	}
}

// The receipts' bytes go into the state's hash, so no release may build them differently.
func TestDispatchOnAppendIsAsDocumented(t *testing.T) {
	t.Parallel()
	dispatchConfig := DispatchConfig{Cursor: "c", Receipts: 2, ReceiptKey: []byte("k"), While: []Condition{KeyIs("r", []byte("v")), KeyAbsent("p")}, Unless: []string{"o"}}
	a, b := Registration{1, "a"}, Registration{1, "b"}
	template := []byte(ReceiptFirst + "," + ReceiptCount + "," + ReceiptTime + ReceiptTime)
	txn := Txn{Assign: []Shard{1}, assignAt: 1000, Do: []Op{
		CreateShard("1"), CreateShard("2"), Put("r", []byte("v")), OpenDispatchConfig(1, dispatchConfig),
		a.Take(), a.Request(1, template), b.Take(), b.Request(9, template), AppendBatch(1, batchOf(1, "x", "y", "z")),
	}}
	st, own := newState(), len(txn.Do)
	st.Apply(txn.Do, &machine.Outcome{})
	txn.Do = st.Assign(txn.Do, txn.Assign, txn.assignAt, &machine.Outcome{})
	var got []string
	for i := own; i < len(txn.Do)-1; i++ {
		got = append(got, fmt.Sprintf("%d %s=%s", txn.change(i).Kind, txn.change(i).Key, txn.change(i).Value))
	}
	const zeros = "\x00\x00\x00\x00\x00\x00\x00"
	const shard = zeros + "\x01"
	want := []string{
		"4 deal/s/" + shard + "a=" + zeros + "\x01", "5 deal/r/" + shard + "a=", "4 deal/s/" + shard + "b=" + zeros + "\x02",
		"4 deal/t/" + shard + "=b", "4 c=\x01" + zeros + "\x03",
	}
	if !slices.Equal(got, want) {
		t.Errorf("dealing adds %q", got)
	}
	const receipts = "000000000000000000000053ffffffff023f68066200000000000100000000000003e800000000000003e8" +
		"ffffffffffffffffffffffffffff00000002" + "20000000026b12302c312c313030300300" + "20000002026b12312c322c313030300300"
	if got := fmt.Sprintf("%x", txn.change(len(txn.Do)-1).Batch.Bytes()); got != receipts {
		t.Errorf("the receipts are %s", got)
	}
	if got, _ := st.KV.Get("deal/d/" + shard); string(got) != "\x01"+zeros+"\x02\x01c\x01k"+"\x01\x01r\x01v"+"\x02\x01p\x00"+"\x05\x01o\x00" {
		t.Errorf("the desk is %q", got)
	}
	if got, _ := st.KV.Get("deal/r/" + shard + "b"); string(got) != "\x01"+zeros+"\x09"+string(template) {
		t.Errorf("the request is %q", got)
	}
	p := encodeProposal(nil, ProposalID{}, &Txn{Do: []Op{Remove("k")}, Assign: []Shard{1, 300}, assignAt: 5})
	if string(p) != "\x04"+strings.Repeat("\x00", 16)+"\x00\x01\x05\x01k"+"\x02\x01\xac\x02\x0a" {
		t.Errorf("the proposal is %x", p)
	}
}

func TestEveryStoreAssignsEachOffsetOnceAndAlike(t *testing.T) {
	t.Parallel()
	random, x := seed.Rand(t), newTable(t)
	other := x.follow(vfs.NewMem())
	for range 200 {
		registration := Registration{x.jobs, fmt.Sprint("seat", random.IntN(6))}
		count, _, _ := x.s.LookAt(registration)
		switch random.IntN(8) {
		case 0:
			mustCommit(t, other, registration.Withdraw())
		case 1, 2, 3:
			x.ask(registration.Name, count+random.Int64N(30))
		default:
			mustCommit(t, other, x.add(1+random.IntN(12)))
		}
	}
	x.ask("last", 1<<20)
	x.ask("last", 1<<20)
	var next int64
	for _, r := range x.newReceipts() {
		var first, n int64
		if _, err := fmt.Sscanf(r[strings.Index(r, ":"):], ":%d+%d", &first, &n); err != nil || first != next || n < 1 {
			t.Fatalf("the receipt %q follows offset %d", r, next)
		}
		next += n
	}
	if _, end, _ := x.s.Bounds(x.jobs); next != end {
		t.Errorf("%d of %d offsets are dealt", next, end)
	}
	x.order.caughtUp(t, other)
	last, want := x.s.Hash()
	if err := x.s.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	crashed := x.disk.Crash(vfs.CrashPlan{})
	if r := mustCheck(t, crashed); !r.OK() {
		t.Errorf("the check finds %v", r.Problems)
	}
	replayed := x.follow(crashed, func(o *Options) { o.Sequencer = nil })
	for name, s := range map[string]*Store{"another store": other, "a replay": replayed} {
		if seq, got := s.Hash(); got != want {
			t.Errorf("%s has another state, at %d of %d", name, seq, last)
		}
	}
}
