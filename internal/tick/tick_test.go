package tick

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPeriodsEndTogetherAndDeadlinesStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const late = 7 * time.Millisecond
		began := time.Now()
		time.Sleep(late)
		for _, d := range []time.Duration{-grain, 0, grain / 2, 3*grain + time.Millisecond, 5 * time.Second} {
			if got := Pause(d); got != d {
				t.Errorf("a deadline in %v has moved to %v", d, got)
			}
		}
		ticker := New(5 * grain)
		for i := range time.Duration(3) {
			<-ticker.C
			if at := time.Since(began); at != (i+1)*5*grain {
				t.Errorf("tick %d comes after %v", i, at)
			}
			time.Sleep(late)
			ticker.Next()
		}
	})
}
