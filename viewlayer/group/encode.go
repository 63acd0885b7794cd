package group

import (
	"encoding/binary"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/internal/stored"
)

// The first byte of a value is its version. Only managed groups write the newest versions, so that
// earlier releases can read classic groups.
const (
	valueVersion = 1
	headVersion  = 2

	managedMemberVersion = 2
	managedHeadVersion   = 3

	// Only a member with unreadable topics is written in this version.
	unreadableMemberVersion = 3

	// Only a committed offset with Began or RewoundFrom is written in this version.
	importedBookmarkVersion = 2
)

// head is a group's stored state, except its members. It changes with every change of the group, so
// every write for the group is conditional on the head being unchanged.
//
//	version       u8       3; 2: without type; 1: without owner too
//	writes        uvarint  how often the head was written: two heads of a group are never equal
//	generation    varint
//	since         varint   Unix milliseconds: when the group became empty; 0 if it is not
//	members       uvarint  number of member keys
//	protocol type, protocol, leader: uvarint length, bytes
//	owner         uvarint  the mark of the coordinator that wrote it
//	type          uvarint  a Type
type head struct {
	writes                         uint64
	generation                     int32
	since                          int64
	members                        int
	protocolType, protocol, leader string
	owner                          uint64
	kind                           Type
}

func (h *head) encode() []byte {
	b := binary.AppendUvarint([]byte{headVersion}, h.writes)
	b = binary.AppendVarint(b, int64(h.generation))
	b = binary.AppendVarint(b, h.since)
	b = binary.AppendUvarint(b, uint64(h.members))
	for _, s := range []string{h.protocolType, h.protocol, h.leader} {
		b = stored.AppendText(b, s)
	}
	b = binary.AppendUvarint(b, h.owner)
	if h.kind != Classic {
		b[0] = managedHeadVersion
		b = append(b, byte(h.kind))
	}
	return b
}

func decodeHead(key string, b []byte) (head, error) {
	r := stored.Read(key, b, managedHeadVersion)
	h := head{writes: r.Uvarint(), generation: int32(r.Varint()), since: r.Varint(), members: int(r.Uvarint())}
	h.protocolType, h.protocol, h.leader = r.Text(), r.Text(), r.Text()
	if r.Version >= 2 {
		h.owner = r.Uvarint()
	}
	if r.Version >= managedHeadVersion {
		if kind := r.Uvarint(); kind == uint64(Consumer) || kind == uint64(Share) {
			h.kind = Type(kind)
		} else {
			r.Fail("the type of its group is unknown")
		}
	}
	return h, r.End()
}

// encode returns the value of the member's key:
//
//	version     u8       1; 2: the member's holding follows; 3: the last two lines follow
//	id, instance, client id, host: uvarint length, bytes
//	session     uvarint  milliseconds
//	rebalance   uvarint  milliseconds
//	protocols   uvarint  number, then name and metadata of each: uvarint length, bytes
//	assignment  uvarint  length, bytes
//	unreadable  uvarint  number, then the name of each topic: uvarint length, bytes
//	managed     uvarint  1 if the holding follows, else 0
func (m *member) encode() []byte {
	b := []byte{valueVersion}
	for _, s := range []string{m.id, m.instance, m.clientID, m.host} {
		b = stored.AppendText(b, s)
	}
	b = binary.AppendUvarint(b, uint64(m.session.Milliseconds()))
	b = binary.AppendUvarint(b, uint64(m.rebalance.Milliseconds()))
	b = binary.AppendUvarint(b, uint64(len(m.protocols)))
	for _, p := range m.protocols {
		b = stored.AppendText(stored.AppendText(b, p.Name), p.Metadata)
	}
	b = stored.AppendText(b, m.assignment)
	if len(m.unreadable) > 0 {
		b[0] = unreadableMemberVersion
		b = binary.AppendUvarint(b, uint64(len(m.unreadable)))
		for _, name := range m.unreadable {
			b = stored.AppendText(b, name)
		}
		b = append(b, 0)
		if m.holding != nil {
			b[len(b)-1] = 1
		}
	}
	if m.holding != nil {
		b[0] = max(b[0], managedMemberVersion)
		b = m.appendTo(b)
	}
	return b
}

func decodeMember(key string, b []byte) (*member, error) {
	r := stored.Read(key, b, unreadableMemberVersion)
	m := &member{id: r.Text(), instance: r.Text(), clientID: r.Text(), host: r.Text()}
	m.session = time.Duration(r.Uvarint()) * time.Millisecond
	m.rebalance = time.Duration(r.Uvarint()) * time.Millisecond
	for n := r.Uvarint(); n > 0 && r.OK(); n-- {
		m.protocols = append(m.protocols, Protocol{r.Text(), []byte(r.Text())})
	}
	m.assignment = []byte(r.Text())
	isManaged := r.Version == managedMemberVersion
	if r.Version == unreadableMemberVersion {
		for n := r.Uvarint(); n > 0 && r.OK(); n-- {
			m.unreadable = append(m.unreadable, r.Text())
		}
		isManaged = r.Uvarint() == 1
	}
	if isManaged {
		m.holding = readHolding(r)
	}
	return m, r.End()
}

// encode returns the value of a committed offset's key:
//
//	version       u8      1; 2: with began and rewound from
//	offset        varint
//	leader epoch  varint  -1: not known
//	committed     varint  Unix milliseconds
//	expires       varint  Unix milliseconds; 0: as the broker is configured
//	began         varint
//	rewound from  varint
//	metadata      the rest
func (b *Bookmark) encode() []byte {
	v := binary.AppendVarint([]byte{valueVersion}, b.Offset)
	v = binary.AppendVarint(v, int64(b.LeaderEpoch))
	v = binary.AppendVarint(v, b.Committed)
	v = binary.AppendVarint(v, b.Expires)
	if b.Began > 0 || b.RewoundFrom > 0 {
		v[0] = importedBookmarkVersion
		v = binary.AppendVarint(binary.AppendVarint(v, b.Began), b.RewoundFrom)
	}
	return append(v, b.Metadata...)
}

func decodeBookmark(key string, p TopicPartition, v []byte) (Bookmark, error) {
	r := stored.Read(key, v, importedBookmarkVersion)
	b := Bookmark{TopicPartition: p, Offset: r.Varint(), LeaderEpoch: int32(r.Varint()), Committed: r.Varint(), Expires: r.Varint()}
	if r.Version == importedBookmarkVersion {
		b.Began, b.RewoundFrom = r.Varint(), r.Varint()
	}
	b.Metadata = string(r.Rest())
	return b, r.End()
}
