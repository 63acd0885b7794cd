package session

import "testing"

func TestPacketIdentifiersWrapAroundThoseInUse(t *testing.T) {
	var fs flights
	var f flight
	for _, stuck := range []*flightList{&fs.sent, &fs.queued} {
		fs.number(&f)
		stuck.push(&f)
	}
	for range 3 << 16 {
		if fs.number(&f); f.packetID() <= 2 {
			t.Fatalf("flight %d has the identifier %d", f.serial, f.packetID())
		}
		fs.sent.push(&f)
		fs.sent.remove(fs.sent.index(f.packetID()))
	}
	if n := cap(fs.sent.items); n > 8 {
		t.Errorf("two flights take the memory of %d", n)
	}
}
