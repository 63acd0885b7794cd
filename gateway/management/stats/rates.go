package stats

import (
	"encoding/binary"
	"maps"
	"math"
	"sync"
	"time"
)

// reading holds the statistics of a queue, an exchange or a node, with their rates. Nodes exchange
// it as JSON, and a node of another release may have more or fewer values.
type reading struct {
	Values  []int64
	Rates   []float64 `json:",omitzero"` // per second; nil if nothing has changed recently
	Changed int64     `json:",omitzero"` // Unix ms of the last change that was seen
}

func (r *reading) value(i int) int64 { return entry(r.Values, i) }

func (r *reading) Rate(i int) float64 { return entry(r.Rates, i) }

func entry[T any](all []T, i int) (v T) {
	if i < len(all) {
		v = all[i]
	}
	return v
}

// add adds another node's values, starting at an index.
func (r *reading) add(other reading, from int) {
	rates := make([]float64, len(r.Values))
	for i := range r.Values {
		rates[i] = r.Rate(i)
		if i >= from {
			r.Values[i] += other.value(i)
			rates[i] += other.Rate(i)
		}
	}
	r.Rates, r.Changed = rates, max(r.Changed, other.Changed)
}

// WithRate sets a value X in an object, and its rate as X_details.rate.
func WithRate(o object, name string, value int64, rate float64) object {
	o[name], o[name+"_details"] = value, object{"rate": RoundRate(rate)}
	return o
}

func RoundRate(rate float64) float64 { return math.Round(10*rate) / 10 }

// meter computes the rates of the same statistics for many subjects. One goroutine samples, and any
// goroutine may read.
type meter[K comparable] struct {
	mu      sync.RWMutex
	samples map[K]sample // only the subjects that have a nonzero value
	at      time.Time    // time of the last round
	round   int
}

// sample is a subject's last reading. It is packed, because every queue that was ever used has one.
type sample struct {
	values  string     // see pack
	changes *[]float64 // per second; nil if nothing has changed recently
	changed int64      // Unix ms
	round   int        // the last round that included the subject
}

// pack appends values as varints, without trailing zeros.
func pack(b []byte, values []int64) []byte {
	for len(values) > 0 && values[len(values)-1] == 0 {
		values = values[:len(values)-1]
	}
	for _, v := range values {
		b = binary.AppendVarint(b, v)
	}
	return b
}

func (s sample) has(values []int64) bool {
	return string(pack(make([]byte, 0, 128), values)) == s.values
}

func (s sample) rates() []float64 {
	if s.changes == nil {
		return nil
	}
	return *s.changes
}

// ratesTo returns the rates of change from the sample to the given values.
func (s sample) ratesTo(values []int64, seconds float64) *[]float64 {
	rates, packed := make([]float64, len(values)), []byte(s.values)
	for i, v := range values {
		before, n := binary.Varint(packed) // returns 0 after the last packed value
		rates[i], packed = float64(v-before)/seconds, packed[n:]
	}
	return &rates
}

// sampleAll runs a sampling round, in which each passes every subject to note. note returns the
// subject's rates. The first round has no rates, and a subject that appears later is assumed to
// have started at 0.
func (m *meter[K]) sampleAll(now time.Time, each func(note func(K, []int64) []float64)) {
	seconds, isFirst := now.Sub(m.at).Seconds(), m.at.IsZero()
	m.at = now
	m.round++
	each(func(subject K, values []int64) []float64 {
		s, known := m.samples[subject] // only this goroutine changes the map
		same := s.has(values)
		if same && !known {
			return nil
		}
		s.round, s.changes = m.round, nil
		if !same {
			if !isFirst && seconds > 0 {
				s.changes = s.ratesTo(values, seconds)
			}
			s.values, s.changed = string(pack(make([]byte, 0, 128), values)), now.UnixMilli()
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.samples == nil {
			m.samples = map[K]sample{}
		}
		m.samples[subject] = s
		return s.rates()
	})
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.samples, func(_ K, s sample) bool { return s.round != m.round })
}

func (m *meter[K]) last(subject K) sample {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.samples[subject]
}

// rates returns the rates of the last round. The caller must not change them.
func (m *meter[K]) rates(subject K) []float64 { return m.last(subject).rates() }

// read combines a subject's current values with the rates of the last round.
func (m *meter[K]) read(subject K, values []int64, now time.Time) reading {
	s := m.last(subject)
	if !s.has(values) {
		s.changed = now.UnixMilli()
	}
	return reading{values, s.rates(), s.changed}
}
