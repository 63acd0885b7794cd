package budget

import (
	"errors"
	"testing"
)

func TestStateIsAdmittedUpToItsMeasuredLimit(t *testing.T) {
	const mib, limit = 1 << 20, 300 << 20
	b := New(400 * mib)
	admits := func(when string, want int) {
		t.Helper()
		got := 0
		for ; got <= limit/mib && !errors.Is(b.AdmitState(mib), ErrFull); got++ {
		}
		if got != want {
			t.Errorf("%s, %d MiB are admitted, want %d", when, got, want)
		}
	}
	b.Measure(100*mib, limit)
	admits("at first", 200)
	b.Measure(0, limit)
	admits("without a collection", 0)
	b.Measure(250*mib, limit)
	admits("after a collection", 50)
	b.Measure(250*mib, limit)
	admits("after a collection that may have come before the last admissions", 0)

	messages := b.Account(Incoming, nil)
	messages.Set(150 * mib)
	if !b.IsTight(Incoming) {
		t.Error("messages leave no room for a large state")
	}
	messages.Set(0)
	b.Measure(250*mib, limit)
	admits("when messages were a part of what was measured", 200)
}
