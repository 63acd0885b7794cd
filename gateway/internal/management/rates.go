package management

import (
	"math"
	"sync"
	"time"
)

const (
	// rateInterval is the shortest time over which a rate is measured.
	rateInterval = 5 * time.Second
	// samplesAge is the time after which unused samples are forgotten.
	samplesAge = 10 * time.Minute
	samplesMax = 20_000
)

// rates measures how figures change between two requests for them. Nothing is sampled while nobody
// asks, so the message path pays nothing.
type rates struct {
	mu           sync.Mutex
	recent, past map[string]*sample // by subject; past is dropped when recent takes its place
	turned       time.Time
}

type sample struct {
	at     time.Time
	values map[string]int64
	rates  map[string]float64
}

// add puts figures into an object, each X with X_details.rate once there is an earlier sample.
func (r *rates) add(o object, subject string, now time.Time, figures map[string]int64) object {
	for name, value := range figures {
		o[name] = value
	}
	for name, rate := range r.measure(subject, now, figures) {
		o[name+"_details"] = object{"rate": rate}
	}
	return o
}

func (r *rates) measure(subject string, now time.Time, figures map[string]int64) map[string]float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.turned) > samplesAge || r.recent == nil {
		r.recent, r.past, r.turned = map[string]*sample{}, r.recent, now
	}
	s := r.recent[subject]
	if s == nil {
		if s = r.past[subject]; s == nil {
			s = &sample{at: now, values: figures}
		}
		if len(r.recent) < samplesMax {
			r.recent[subject] = s
		}
	}
	if elapsed := now.Sub(s.at); elapsed >= rateInterval {
		rates := map[string]float64{}
		for name, value := range figures {
			rates[name] = math.Round(10*float64(value-s.values[name])/elapsed.Seconds()) / 10
		}
		*s = sample{now, figures, rates}
	}
	return s.rates
}
