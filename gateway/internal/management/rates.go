package management

import (
	"math"
	"slices"
	"sync"
	"time"
)

// reading is the figures of a queue, an exchange or a node, with how they change. Nodes exchange it
// as JSON, and a node of another release may have more figures or fewer.
type reading struct {
	Values  []int64
	Rates   []float64 `json:",omitzero"` // per second; nil if nothing has changed lately
	Changed int64     `json:",omitzero"` // Unix ms of the last change that was seen
}

func (r *reading) value(i int) int64 { return entry(r.Values, i) }

func (r *reading) rate(i int) float64 { return entry(r.Rates, i) }

func entry[T any](all []T, i int) (v T) {
	if i < len(all) {
		v = all[i]
	}
	return v
}

// add adds the figures of another node, from an index on.
func (r *reading) add(other reading, from int) {
	rates := make([]float64, len(r.Values))
	for i := range r.Values {
		if rates[i] = r.rate(i); i >= from {
			r.Values[i] += other.value(i)
			rates[i] += other.rate(i)
		}
	}
	r.Rates, r.Changed = rates, max(r.Changed, other.Changed)
}

// withRate puts a figure X into an object, with X_details.rate.
func withRate(o object, name string, value int64, rate float64) object {
	o[name], o[name+"_details"] = value, object{"rate": roundRate(rate)}
	return o
}

func roundRate(rate float64) float64 { return math.Round(10*rate) / 10 }

// meter finds the rates of the same figures for many subjects. One goroutine samples, and any may read.
type meter[K comparable] struct {
	mu      sync.RWMutex
	samples map[K]*sample // of the subjects that have a figure other than 0
	at      time.Time     // of the last round
	round   int
}

type sample struct {
	reading
	round int // the last that had the subject
}

// sampleAll runs a round, in which each passes all subjects to note. The result of note is the
// subject's rates. The first round finds no rates, and a subject that comes later began at 0.
func (m *meter[K]) sampleAll(now time.Time, each func(note func(K, []int64) []float64)) {
	seconds, isFirst := now.Sub(m.at).Seconds(), m.at.IsZero()
	m.at = now
	m.round++
	each(func(subject K, values []int64) []float64 {
		s := m.samples[subject] // only this goroutine changes the map
		if s == nil && !slices.ContainsFunc(values, func(v int64) bool { return v != 0 }) {
			return nil
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		if s == nil {
			if s = (&sample{reading: reading{Values: make([]int64, len(values))}}); m.samples == nil {
				m.samples = map[K]*sample{}
			}
			m.samples[subject] = s
		}
		if s.round, s.Rates = m.round, nil; slices.Equal(s.Values, values) {
			return nil
		}
		if !isFirst && seconds > 0 {
			s.Rates = make([]float64, len(values))
			for i, v := range values {
				s.Rates[i] = float64(v-s.Values[i]) / seconds
			}
		}
		s.Changed = now.UnixMilli()
		copy(s.Values, values)
		return s.Rates
	})
	m.mu.Lock()
	defer m.mu.Unlock()
	for subject, s := range m.samples {
		if s.round != m.round {
			delete(m.samples, subject)
		}
	}
}

// rates returns the rates of the last round. The caller must not change them.
func (m *meter[K]) rates(subject K) []float64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if s := m.samples[subject]; s != nil {
		return s.Rates
	}
	return nil
}

// read joins the present figures of a subject with the rates of the last round.
func (m *meter[K]) read(subject K, values []int64, now time.Time) reading {
	m.mu.RLock()
	defer m.mu.RUnlock()
	var last reading
	if s := m.samples[subject]; s != nil {
		last = s.reading
	}
	for i, v := range values {
		if v != last.value(i) {
			last.Changed = now.UnixMilli()
		}
	}
	return reading{values, last.Rates, last.Changed}
}
