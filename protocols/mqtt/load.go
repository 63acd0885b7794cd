package mqtt

import (
	"fmt"
	"math"
	"sync"
	"time"
)

// loadMinutes are the periods of the moving averages under $SYS/broker/load.
var loadMinutes = [...]float64{1, 5, 15}

// counter is a counter, with its topics under $SYS/broker and $SYS/broker/load.
type counter struct {
	topic, loadTopic string
	value            int64
}

// load holds the exponential moving averages of a counter's growth per minute.
type load struct {
	value    int64
	averages [len(loadMinutes)]float64
}

// loads has the load of each counter. Its methods may be called from any goroutine.
type loads struct {
	mu      sync.Mutex
	sampled time.Time
	byTopic map[string]load
}

func newLoads() *loads { return &loads{sampled: time.Now(), byTopic: map[string]load{}} }

// sample adds the growth since the last sample to the averages.
func (ls *loads) sample(counters []counter) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	minutes := time.Since(ls.sampled).Minutes()
	if minutes <= 0 {
		return
	}
	ls.sampled = time.Now()
	for _, c := range counters {
		l := ls.byTopic[c.topic]
		rate := float64(c.value-l.value) / minutes
		for i, period := range loadMinutes {
			l.averages[i] = rate + (l.averages[i]-rate)*math.Exp(-minutes/period)
		}
		l.value = c.value
		ls.byTopic[c.topic] = l
	}
}

// report calls add with each average of a counter.
func (ls *loads) report(c counter, add func(topic string, value any)) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for i, average := range ls.byTopic[c.topic].averages {
		add(fmt.Sprintf("load/%s/%gmin", c.loadTopic, loadMinutes[i]), fmt.Sprintf("%.2f", average))
	}
}
