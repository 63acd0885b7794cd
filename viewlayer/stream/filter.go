package stream

import (
	"errors"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// headerFilterValue is the header by which publishers label messages for filters.
const headerFilterValue = "x-stream-filter-value"

// Filter chooses messages by their filter value. The zero Filter chooses all.
type Filter struct {
	values     map[string]bool
	unfiltered bool // messages without a filter value, or with an empty one, are chosen too
}

// ParseFilter interprets a consumer's x-stream-filter and x-stream-match-unfiltered.
func ParseFilter(v message.Value, matchUnfiltered bool) (Filter, error) {
	if v.IsZero() || v.IsVoid() {
		return Filter{}, nil
	}
	f := Filter{map[string]bool{}, matchUnfiltered}
	array, ok := v.Array()
	if !ok {
		return f, f.add(v)
	}
	for it := array.Values(); it.Next(); {
		if err := f.add(it.Value()); err != nil {
			return f, err
		}
	}
	return f, nil
}

func (f Filter) add(v message.Value) error {
	text, ok := v.Text()
	if !ok {
		return errors.New("it must be a string or an array of strings")
	}
	f.values[string(text)] = true
	return nil
}

func (f Filter) matches(rec record.Record) bool {
	if len(f.values) == 0 {
		return true
	}
	for it := rec.Headers(); it.Next(); {
		if h := it.Header(); string(h.Key) == headerFilterValue {
			return f.values[string(h.Value)] || len(h.Value) == 0 && f.unfiltered
		}
	}
	return f.unfiltered
}
