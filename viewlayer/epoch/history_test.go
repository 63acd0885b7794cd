package epoch

import "testing"

// A client that has read an offset in its epoch is never told that the offset was lost, however
// many epochs follow. Within the kept epochs the ends are exact.
func TestHistoryIsBoundedAndReportsNoFalseLoss(t *testing.T) {
	t.Parallel()
	var h History
	const epochs = 3 * endsMax
	for ; h.current < epochs; h.current++ {
		if h.current%2 == 0 { // the odd ones have no records
			h.ends = decodeEnds("", h.endedAt(int64(h.current)+2).encode())
		}
	}
	for offset := range int64(epochs) {
		written := int32(offset &^ 1)
		at, end, exact := h.At(offset), h.EndOf(written, epochs), written > epochs-2*endsMax
		if end <= offset || at > written || exact && (at != written || end != int64(written)+2 || h.EndOf(written+1, epochs) != end) {
			t.Errorf("offset %d of epoch %d has epoch %d, and the end is %d", offset, written, at, end)
		}
	}
	if len(h.ends) != endsMax || h.At(epochs) != epochs {
		t.Errorf("%+v", h)
	}
}
