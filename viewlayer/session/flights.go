package session

import (
	"math"
	"slices"
)

// flight is an in-flight message: assigned to the client and not yet acknowledged. It refers to the
// message and holds no copy.
type flight struct {
	location               // zero for a retained message
	name          string   // the name of the shard's topic, or a retained message's MQTT topic
	subscriptions []uint32 // identifiers of the matching subscriptions
	claim         string   // the key of its claim, while it can be requeued to a shared subscription
	serial        uint64   // sequence number within the session, from which the packet identifier is derived
	stamp         uint32   // identifies a retained message; 0 if an earlier release saved the flight
	qos           uint8
	retain        bool
	released      bool // PUBREC was received
	dup           bool // an earlier connection may have sent it
	checked       bool // the principal may read it; this is not stored
	shared        bool // it comes from a shared subscription; this is not stored
	unsaved       bool // it must be on the disk before it is sent
}

func (f *flight) packetID() uint16 { return uint16(f.serial%math.MaxUint16) + 1 }

func (f *flight) fields(c *codec) {
	f.location.fields(c)
	text(c, &f.name)
	list(c, &f.subscriptions, number)
	number(c, &f.serial)
	number(c, &f.qos)
	flag(c, &f.retain)
	flag(c, &f.released)
}

type flights struct {
	sent   flightList
	queued flightList // waiting to be sent; only the pump removes entries
	aside  flightList // queued flights that wait for the bucket (remote.go)
	serial uint64     // the next flight's serial
	oldest uint64     // no flight has a lower serial
}

func (fs *flights) len() int { return fs.sent.len() + fs.queued.len() + fs.aside.len() }

// isUnsent reports whether a flight with the packet identifier waits to be sent.
func (fs *flights) isUnsent(packetID uint16) bool {
	return fs.queued.index(packetID) >= 0 || fs.aside.index(packetID) >= 0
}

// number assigns an unused packet identifier to a flight.
func (fs *flights) number(f *flight) {
	for {
		f.serial = fs.serial
		fs.serial++
		if f.serial-fs.oldest < math.MaxUint16 {
			return
		}
		// The identifiers have wrapped around since the oldest known flight.
		fs.oldest = fs.aside.lowestSerial(fs.queued.lowestSerial(fs.sent.lowestSerial(f.serial)))
		if fs.sent.index(f.packetID()) < 0 && !fs.isUnsent(f.packetID()) {
			return
		}
	}
}

// flightList is a queue that reuses its memory. Clients acknowledge in order, so searching and
// removing happen at the front.
type flightList struct {
	items []flight
	head  int
}

func (l *flightList) all() []flight { return l.items[l.head:] }
func (l *flightList) len() int      { return len(l.items) - l.head }

func (l *flightList) push(f *flight) {
	if len(l.items) == cap(l.items) && l.head >= l.len() {
		l.items, l.head = slices.Delete(l.items, 0, l.head), 0
	}
	l.items = append(l.items, *f)
}

func (l *flightList) remove(i int) flight {
	all := l.all()
	f := all[i]
	copy(all[1:], all[:i])
	all[0] = flight{}
	l.head++
	return f
}

func (l *flightList) index(packetID uint16) int {
	all := l.all()
	for i := range all {
		if all[i].packetID() == packetID {
			return i
		}
	}
	return -1
}

func (l *flightList) lowestSerial(lowest uint64) uint64 {
	for i := l.head; i < len(l.items); i++ {
		lowest = min(lowest, l.items[i].serial)
	}
	return lowest
}

func (l *flightList) shrink() {
	if l.len() == 0 {
		*l = flightList{}
	}
}
