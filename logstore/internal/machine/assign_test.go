package machine

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// newDesks returns a state with shards whose dispatch configs have the guards of a queue, and one consumer
// each. Shard 1 takes the receipts.
func newDispatchConfigs(count int) *State {
	st := NewState()
	st.CreateShard(1, "receipts")
	for sh := Shard(2); sh < Shard(2+count); sh++ {
		id, settings := fmt.Sprintf("%016d", sh), []byte(strings.Repeat("s", 200))
		st.CreateShard(sh, "shard/"+id)
		st.Put("t/"+id, settings)
		st.Put("n/"+id, []byte("consumer"))
		st.Put(DispatchKey(DispatchConfigPrefix, sh, ""), DispatchConfigValue(&DispatchConfig{
			Cursor: "q/" + id, Receipts: 1, ReceiptKey: []byte(id),
			While: []Condition{
				Clause{Kind: CondKeyIs, Key: "t/" + id, Value: settings}.Condition(),
				Clause{Kind: CondKeyIs, Key: "n/" + id, Value: []byte("consumer")}.Condition(),
			},
			Unless: []string{"txn/o/" + id, "txn/a/" + id, "txn/k/" + id, "pause/" + id, "ticket/" + id, "d/" + id},
		}))
		st.Put(DispatchKey(RegistrationPrefix, sh, "worker"), Count(0))
		st.Put(DispatchKey(RequestPrefix, sh, "worker"), RequestValue(1<<60, []byte(strings.Repeat("j", 180)+FieldFirst+FieldCount+FieldTime)))
	}
	return &st
}

// dealOne adds an offset to a shard, and reports whether any offset was assigned.
func assignOne(st *State, sh Shard, out *Outcome) bool {
	st.Shards.Own(sh).Next++
	out.Reset()
	return len(st.Assign(make([]Op, 1), []Shard{sh}, 1_700_000_000_000, out)) > 1
}

// BenchmarkDeal measures the part of the serial stage that assigns single messages of 200 queues.
func BenchmarkAssign(b *testing.B) {
	const queues = 200
	st, out := newDispatchConfigs(queues), new(Outcome)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if !assignOne(st, Shard(2+i*7%queues), out) {
			b.Fatal("nothing was dealt")
		}
	}
}

func TestCachedDispatchConfigsAgreeWithTheirGuards(t *testing.T) {
	const sh = Shard(2)
	r, st, out := rand.New(rand.NewPCG(1, 2)), newDispatchConfigs(1), new(Outcome)
	keys := []string{"", "a", "ab", "abc", "b", "bc", "bcd", "q/", "deal/x"}
	key := func() string { return keys[r.IntN(len(keys))] }
	value := func() []byte { return []byte{byte(r.IntN(2))} }
	assigned := 0
	for step := range 20_000 {
		switch r.IntN(40) {
		case 0:
			clause := Clause{Kind: []ConditionKind{CondKeyIs, CondKeyAbsent}[r.IntN(2)], Key: key(), Value: value()}
			st.Put(DispatchKey(DispatchConfigPrefix, sh, ""), DispatchConfigValue(&DispatchConfig{Cursor: "cursor", Receipts: 1, While: []Condition{clause.Condition()}, Unless: []string{key()}}))
		case 1:
			st.KV.remove(DispatchKey(DispatchConfigPrefix, sh, ""))
		case 2, 3, 4:
			st.Put(key(), value())
		case 5, 6, 7, 8, 9, 10:
			st.KV.remove(key())
		}
		_, want := st.OpenDispatchConfig(sh)
		if got := assignOne(st, sh, out); got != want {
			t.Fatalf("in step %d, dealing is %v, and the desk is open: %v", step, got, want)
		} else if got {
			assigned++
		}
	}
	if assigned < 1000 {
		t.Errorf("only %d steps have dealt", assigned)
	}
	if st.drop(sh, out); len(st.dispatchConfigs) > 0 {
		t.Error("the cache keeps the desk of a dropped shard")
	}
}
