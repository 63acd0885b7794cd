package exchange

import "slices"

// set keeps distinct values in the order in which they were added, and reuses its memory. The zero
// value is empty.
type set[T comparable] struct {
	list  []T
	index map[T]struct{} // indexes the values after the first scannedMax
}

// scannedMax is the number of values up to which a scan is faster than a map.
const scannedMax = 16

// add reports whether the value is new.
func (s *set[T]) add(v T) bool {
	if slices.Contains(s.list[:min(len(s.list), scannedMax)], v) {
		return false
	}
	if len(s.list) >= scannedMax {
		if _, has := s.index[v]; has {
			return false
		}
		if s.index == nil {
			s.index = map[T]struct{}{}
		}
		s.index[v] = struct{}{}
	}
	s.list = append(s.list, v)
	return true
}

func (s *set[T]) reset() {
	if len(s.list) > scannedMax {
		clear(s.index)
	}
	clear(s.list)
	s.list = s.list[:0]
}
