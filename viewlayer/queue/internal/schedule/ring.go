package schedule

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
)

// TakeMax bounds the messages of one take, and so a consumer's quota in a round.
const TakeMax = 1024

// Member is a node with consumers of one priority.
type Member struct {
	Name      string
	Key       string // the key of its first consumer, whose entry stores IsOut
	Consumers int
	IsOut     bool // it left the rotation for lack of credit, and takes whenever it can
}

// Ring has the nodes that take turns. Without turns, the fastest node would take all that its
// consumers have credit for.
type Ring struct {
	Members []Member // the nodes in the rotation, sorted by name
	Self    Member   // this node, even if it left the rotation
	All     int64    // the consumers of all nodes

	consumers int64 // total number of consumers of Members
}

func (r *Ring) Add(m Member, isSelf bool) {
	r.All += int64(m.Consumers)
	if isSelf {
		r.Self = m
	}
	if !m.IsOut {
		r.Members, r.consumers = append(r.Members, m), r.consumers+int64(m.Consumers)
		slices.SortFunc(r.Members, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	}
}

// Step is a node's next action in the rotation when messages are ready.
type Step uint8

const (
	TakeAlone     Step = iota // no other node has consumers
	TakeRacing                // other nodes compete, without turns
	BeginRound                // take, after dividing the backlog among the consumers
	ContinueRound             // take, with the round's quota
	AwaitTurn                 // another member takes next
	AwaitOrJoin               // as AwaitTurn, unless the backlog IsPlenty
)

// Next returns this node's step after the last turn, and the member whose turn it is.
func (r *Ring) Next(last Turn) (Step, Member) {
	if len(r.Members) < 2 || r.Self.Consumers == 0 || r.Self.IsOut {
		if r.All > int64(r.Self.Consumers) {
			return TakeRacing, r.Self
		}
		return TakeAlone, r.Self
	}
	i := slices.IndexFunc(r.Members, func(m Member) bool { return m.Name > last.Node || m.Name == last.Node && last.Left > 0 })
	switch m := r.Members[max(i, 0)]; {
	case m.Name != r.Self.Name && last.Quota == TakeMax:
		return AwaitOrJoin, m
	case m.Name != r.Self.Name:
		return AwaitTurn, m
	case i < 0 || last.Node == "":
		return BeginRound, m
	default:
		return ContinueRound, m
	}
}

// IsPlenty reports whether a backlog has a full take for every consumer, and so needs no turns.
func (r *Ring) IsPlenty(waiting int64) bool { return waiting >= TakeMax*r.consumers }

// Begin starts a round: it divides the backlog among the consumers, and returns this node's turn.
func (r *Ring) Begin(waiting int64) Turn {
	return Turn{r.Self.Name, int(min(max(waiting/r.consumers, 1), TakeMax)), r.Self.Consumers}
}

// Continue returns this node's turn for ContinueRound.
func (r *Ring) Continue(last Turn) Turn {
	if last.Node == r.Self.Name {
		return last
	}
	return Turn{r.Self.Name, last.Quota, r.Self.Consumers}
}

// Turn is a rotation key's value: the version, Quota and Left as uvarints, and Node.
type Turn struct {
	Node  string // the member that took last
	Quota int    // messages for each consumer in this round
	Left  int    // consumers of the node that the round has not served
}

const turnVersion = 1

func (t Turn) Value() []byte {
	b := binary.AppendUvarint([]byte{turnVersion}, uint64(t.Quota))
	return append(binary.AppendUvarint(b, uint64(t.Left)), t.Node...)
}

// ParseTurn reads the stored form. A missing or unreadable value begins a new round.
func ParseTurn(value []byte) Turn {
	in := bytes.NewBuffer(value)
	version, _ := in.ReadByte()
	quota, _ := binary.ReadUvarint(in)
	left, err := binary.ReadUvarint(in)
	if version != turnVersion || err != nil {
		return Turn{Quota: 1}
	}
	return Turn{in.String(), int(min(max(quota, 1), TakeMax)), int(min(left, TakeMax))}
}
