package sim

import (
	"math/rand/v2"
	"runtime"
	"time"
)

// schedule is the state of beforeOperation. It has no lock, because a lock would call that again.
var schedule struct {
	yieldEvery int    // 0: no goroutine is overtaken
	salt       uint64 // chooses the slow places
	operations int
	lastLook   time.Time
}

// spinLimit is how many operations may follow each other before the clock must move. A goroutine
// that retries without a pause would otherwise keep the time from coming that it waits for.
const spinLimit = 100_000

// Overtake makes goroutines yield now and then before locks and channel operations, and stall
// for up to 10 ms at one such place in fifty, until stop is called.
//
//go:norace
func Overtake() (stop func()) {
	schedule.salt, schedule.yieldEvery = rand.Uint64(), []int{8, 64, 512}[rand.IntN(3)]
	return stopOvertaking
}

//go:norace
func stopOvertaking() { schedule.yieldEvery = 0 }

// beforeOperation is called before each lock, select and channel operation. site stands for the
// last few calls on the stack.
//
//go:norace
func beforeOperation(site uint64) {
	s := &schedule
	if s.operations++; s.operations%spinLimit == 0 {
		last := s.lastLook
		if s.lastLook = time.Now(); s.lastLook.Equal(last) {
			time.Sleep(time.Millisecond)
		}
	}
	switch {
	case s.yieldEvery == 0:
	case (site^s.salt)*0x9e3779b97f4a7c15>>32%50 == 0 && rand.IntN(4) == 0:
		time.Sleep(10 * time.Microsecond << rand.IntN(11))
	case rand.IntN(s.yieldEvery) == 0:
		runtime.Gosched()
	}
}
