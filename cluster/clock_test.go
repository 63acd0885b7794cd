package cluster

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// machines are three nodes whose wall clocks are off by what a test says.
type machines struct {
	t      *testing.T
	off    [3]time.Duration
	clocks [3]*clock // nil: the node is down
	trip   time.Duration
}

func (m *machines) start(nodes ...int) {
	for _, i := range nodes {
		m.clocks[i] = newClock(fmt.Sprint(i), func(t time.Time) int64 { return t.Add(m.off[i]).UnixNano() })
	}
}

// expect lets the nodes compare clocks. Then all must use the true time plus off, and blame these.
func (m *machines) expect(off time.Duration, wrong string) {
	m.t.Helper()
	for range 3 {
		time.Sleep(readingTTL + clockEvery)
		for _, c := range m.clocks {
			for _, other := range m.clocks {
				if c != nil && other != nil && other != c {
					asked, report := time.Now(), other.report()
					time.Sleep(m.trip)
					c.note(reading{report, asked, time.Now()})
				}
			}
			if c != nil {
				c.compare(len(m.clocks))
			}
		}
	}
	for i, c := range m.clocks {
		if c != nil && (time.Until(c.now()) != off || fmt.Sprint(c.wrong()) != wrong) {
			m.t.Errorf("node %d is off by %v and blames %v, want %v and %s", i, time.Until(c.now()), c.wrong(), off, wrong)
		}
	}
}

func TestNodesUseTheTimeOfTheMajority(t *testing.T) {
	for name, play := range map[string]func(*machines){
		"wrong from the start, then set right": func(m *machines) {
			m.off[1] = time.Hour
			m.start(0, 1, 2)
			m.expect(0, "[1]")
			m.off[1] = 0
			m.expect(0, "[]")
		},
		"a jump has no effect even before it is compared": func(m *machines) {
			m.start(0, 1, 2)
			m.expect(0, "[]")
			if m.off[0] = -2 * time.Second; !m.clocks[0].now().Equal(time.Now()) {
				m.t.Error("the time has jumped")
			}
			m.expect(0, "[0]")
		},
		"all clocks are set": func(m *machines) {
			m.start(0, 1, 2)
			m.expect(0, "[]")
			m.off = [3]time.Duration{time.Hour, time.Hour, time.Hour}
			m.expect(time.Hour, "[]")
		},
		"without a majority the last agreed time holds, also across a restart": func(m *machines) {
			m.start(0, 1, 2)
			m.expect(0, "[]")
			m.clocks[2], m.off[1] = nil, -time.Hour
			m.expect(0, "[1]")
			m.start(1)
			m.expect(0, "[1]")
			m.start(0)
			m.expect(0, "[1]")
		},
		"nodes that never agreed take the earlier clock": func(m *machines) {
			m.off[0] = time.Hour
			m.start(0, 1)
			m.expect(0, "[0]")
		},
		"slow answers are no wrong clocks": func(m *machines) {
			m.trip = 4 * time.Second
			m.start(0, 1, 2)
			m.expect(0, "[]")
		},
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { play(&machines{t: t}) }) })
	}
}
