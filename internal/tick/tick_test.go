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

func TestLongPeriodsMoveSlowlyToTheHeartbeats(t *testing.T) {
	for period := Idle; period <= time.Second; period += Idle {
		for late := time.Duration(0); late < Idle; late += 7 * time.Millisecond {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(late)
				began := time.Now()
				for ticks := range time.Duration(25) {
					if ahead := ticks*period - time.Since(began); ahead < 0 || ahead > (2+ticks/4)*grain {
						t.Errorf("%d ticks of %v are %v ahead", ticks, period, ahead)
					}
					time.Sleep(Pause(period))
				}
				if off := time.Duration(time.Now().UnixNano()) % Idle; off != 0 {
					t.Errorf("work that began %v late is still %v late", late, off)
				}
			})
		}
	}
}

func TestAPollerSlowsDownUntilItsSignalIsRaised(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Signal
		p := NewPoller(grain, &s)
		period := func() time.Duration {
			for began := time.Now(); ; {
				select {
				case <-p.Raised:
					p.Hurry()
				case <-p.C:
					p.Next()
					return time.Since(began)
				}
			}
		}
		expect := func(what string, want time.Duration) {
			if got := period(); got != want {
				t.Errorf("%s lasts %v, want %v", what, got, want)
			}
		}
		expect("the first period", grain)
		for range 10 { // they move to the heartbeats
			period()
		}
		expect("an idle period", Idle)
		s.Raise()
		s.Raise()
		expect("a period after changes", grain)
		time.AfterFunc(grain+grain/2, s.Raise)
		expect("a period with a change", 2*grain)
	})
}
