package bucketretry

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
)

func TestTheContractHolds(t *testing.T) {
	buckettest.Contract(t, New(buckettest.NewMemory(), time.After))
}

func TestEachKindOfErrorHasItsAttempts(t *testing.T) {
	for fault, want := range map[buckettest.Fault]int{buckettest.Throttle: Attempts, buckettest.Fail: quick.ifFailed, buckettest.Full: 1} {
		synctest.Test(t, func(t *testing.T) {
			faulty := buckettest.NewFaulty(buckettest.NewMemory())
			faulty.Set(fault)
			for op, err := range buckettest.Requests(t.Context(), New(faulty, time.After), "name") {
				if got := faulty.Calls(op); got != want || !errors.As(err, new(*bucket.Error)) {
					t.Errorf("with fault %d, %s was sent %d times, want %d: %v", fault, op, got, want, err)
				}
			}
		})
	}
}

func TestPausesGrowUntilTheStoreAnswers(t *testing.T) {
	faulty := buckettest.NewFaulty(buckettest.NewMemory())
	faulty.Set(buckettest.Throttle)
	var pauses []time.Duration
	b := New(faulty, func(d time.Duration) <-chan time.Time {
		if pauses = append(pauses, d); len(pauses) == Attempts-1 {
			faulty.Set(buckettest.None)
		}
		return time.After(0)
	})
	if err := b.Put(t.Context(), "name", nil); err != nil {
		t.Fatal(err)
	}
	for i := 1; i < len(pauses); i++ {
		if pauses[i] <= pauses[i-1] {
			t.Errorf("the pauses are %v", pauses)
		}
	}
}

func TestAPauseEndsWithItsContext(t *testing.T) {
	faulty := buckettest.NewFaulty(buckettest.NewMemory())
	faulty.Set(buckettest.Throttle)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	b := New(faulty, func(time.Duration) <-chan time.Time {
		cancel()
		return nil
	})
	if err := b.Delete(ctx, "name"); !errors.Is(err, bucket.ErrThrottled) {
		t.Errorf("the error is %v", err)
	}
}

func TestAPatientBucketWaitsOnlyForAStoreThatHasAnswered(t *testing.T) {
	for _, want := range []int{quick.ifFailed, patient.ifFailed} {
		synctest.Test(t, func(t *testing.T) {
			faulty := buckettest.NewFaulty(buckettest.NewMemory())
			b := NewPatient(faulty, time.After)
			if want == patient.ifFailed {
				if err := b.Init(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			faulty.Set(buckettest.Fail)
			for op := range buckettest.Requests(t.Context(), b, "name") {
				if got := faulty.Calls(op); got != want {
					t.Errorf("%s was sent %d times, want %d", op, got, want)
				}
			}
		})
	}
}

// cutOff fails each list after its first entry, and ignores where the list should start.
type cutOff struct{ bucket.Bucket }

func (cutOff) List(_ context.Context, _ string, each func(bucket.Entry) error) error {
	return errors.Join(each(bucket.Entry{Name: "first"}), buckettest.ErrInjected)
}

func TestAListThatNeverGetsFurtherFailsAndRepeatsNoEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		entries := 0
		err := New(cutOff{}, time.After).List(t.Context(), "", func(bucket.Entry) error {
			entries++
			return nil
		})
		if entries != 1 || err == nil {
			t.Errorf("the list has %d entries, and ends with %v", entries, err)
		}
	})
}
