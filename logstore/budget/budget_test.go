package budget

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/seed"
)

const (
	mib     = 1 << 20
	timeout = 10 * time.Second
)

// withFullBudget runs a test with a budget of 64 MiB, of which one account holds three quarters.
func withFullBudget(t *testing.T, test func(t *testing.T, b *Budget, hog *Account)) {
	synctest.Test(t, func(t *testing.T) {
		b := New(64 * mib)
		hog := b.Account(Incoming, nil)
		hog.Set(48 * mib)
		test(t, b, hog)
	})
}

// ask lets an account wait for memory, and returns a function that reports whether it has got it.
func ask(t *testing.T, a *Account, bytes int) func() bool {
	got := make(chan bool, 1)
	go func() { got <- a.Await(bytes, t.Context().Done()) }()
	synctest.Wait()
	return func() bool {
		synctest.Wait()
		return len(got) == 1
	}
}

func TestWaitersAreServedInOrderWhateverTheirSize(t *testing.T) {
	withFullBudget(t, func(t *testing.T, b *Budget, hog *Account) {
		huge := b.Account(Incoming, nil)
		first, second := ask(t, huge, 100*mib), ask(t, b.Account(Incoming, nil), mib)
		if first() || second() {
			t.Fatal("memory was granted at three quarters")
		}
		if hog.Set(47 * mib); !first() || second() {
			t.Fatalf("with room for one: first %v, second %v", first(), second())
		}
		if huge.Set(0); !second() {
			t.Fatal("the second still waits")
		}
	})
}

func TestFullBudgetGrantsSmallAmountsAndReserves(t *testing.T) {
	withFullBudget(t, func(t *testing.T, b *Budget, _ *Account) {
		if !b.Account(Incoming, nil).TrySet(2 * b.Window(Incoming, mib)) {
			t.Error("two windows were refused")
		}
		for k := Outgoing; k < Kinds; k++ {
			if !b.Account(k, nil).TrySet(2*mib) || b.Account(k, nil).TrySet(mib) {
				t.Errorf("the reserve of %v is not 2 MiB", k)
			}
		}
	})
}

func TestOptionalMemoryLeavesRoom(t *testing.T) {
	b := New(64 * mib)
	for b.Account(ReadAhead, nil).TrySet(mib) || b.Account(Spare, nil).TrySet(mib) {
	}
	if used := b.Stats().Used; used != [Kinds]int64{ReadAhead: 16 * mib, Spare: 8 * mib} {
		t.Errorf("in use: %v", used)
	}
}

func TestPinnedBytesCountOnce(t *testing.T) {
	b, p := New(64*mib), make([]byte, mib)
	x, y := b.Account(Outgoing, nil), b.Account(Outgoing, nil)
	for i, step := range []func([]byte){x.Pin, y.Pin, x.Unpin, y.Unpin} {
		step(p)
		if got, want := b.Stats().Used[Outgoing], []int64{mib, mib, mib, 0}[i]; got != want {
			t.Errorf("step %d: %d bytes in use, want %d", i, got, want)
		}
	}
}

func TestOnlyStalledClientsInTheWayAreEvicted(t *testing.T) {
	for name, c := range map[string]struct {
		kind                            Kind
		perSecond                       int
		busy, alone, overdrawn, evicted bool
	}{
		"silent":              {evicted: true},
		"trickling":           {perSecond: 1000, evicted: true},
		"sending":             {perSecond: mib / 4},
		"sending, overdrawn":  {perSecond: mib / 4, overdrawn: true, evicted: true},
		"the broker is busy":  {busy: true},
		"nobody waits":        {alone: true},
		"another kind's wait": {kind: Outgoing},
	} {
		withFullBudget(t, func(t *testing.T, b *Budget, _ *Account) {
			evicted := false
			a := b.Account(c.kind, func() { evicted = true })
			if a.Set(mib); c.overdrawn {
				a.Await(2*mib, nil)
			}
			if !c.alone {
				ask(t, b.Account(Incoming, nil), mib)
			}
			for at := time.Second; at < 3*timeout; at += time.Second {
				if a.EndIO(c.perSecond); !c.busy {
					a.BeginIO()
				}
				if b.Sweep(time.Second, timeout); evicted != (c.evicted && at >= timeout) {
					t.Fatalf("%s: evicted after %v: %v", name, at, evicted)
				}
			}
		})
	}
}

// A deadlock fails the bubble.
func TestHoldersThatNeedMoreFinishWithinTheBound(t *testing.T) {
	random := seed.Rand(t)
	synctest.Test(t, func(t *testing.T) {
		b := New(64 * mib)
		var all sync.WaitGroup
		for range 200 {
			steps, pause := 1+random.IntN(8), time.Duration(1+random.IntN(100))
			all.Go(func() {
				a := b.Account(Incoming, nil)
				defer a.Set(0)
				for i := range steps {
					a.Await((i+1)*mib, nil)
					if used := b.Stats().Used[Incoming]; used > (48+8)*mib {
						t.Errorf("%d MiB in use", used/mib)
					}
					time.Sleep(pause)
				}
			})
		}
		all.Wait()
		if f := b.Stats(); f.Used != [Kinds]int64{} || f.Waiting > 0 || f.Waits == 0 {
			t.Errorf("in the end: %+v", f)
		}
	})
}

func TestRefusedWorkIsRepeatedWithItsMemory(t *testing.T) {
	withFullBudget(t, func(t *testing.T, b *Budget, hog *Account) {
		time.AfterFunc(time.Second, func() { hog.Set(47 * mib) })
		runs := 0
		err := b.Run(t.Context(), Incoming, 2, func(r *Reservation) error {
			runs++
			return r.Admit(mib)
		})
		if used := b.Stats().Used[Incoming]; err != nil || runs != 2 || used != 47*mib {
			t.Errorf("error %v after %d runs, %d bytes in use", err, runs, used)
		}
	})
}
