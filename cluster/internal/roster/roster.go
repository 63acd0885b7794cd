package roster

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
)

// These are the log keys that this package owns. Only chunks change them, so they change in the
// same way on every node.
const (
	MemberPrefix = "cluster/n/" // + name: Member as JSON
	WriterPrefix = "cluster/w/" // + name: the writer's progress (Writer.Encode)
	NamedPrefix  = "cluster/b/" // + name: id of the writer's latest committed body (body.go)
	ServerPrefix = "cluster/x/" // + server name: marks a server for removal from NATS
)

// Member describes a node of the cluster. It is stored in the log, so nodes that have applied the
// same entries agree on it.
type Member struct {
	Name string `json:"name"`
	// Epoch counts the times that the node has joined. A write from an expired epoch has no effect.
	Epoch uint64 `json:"epoch"`
	Live  bool   `json:"live"`           // the epoch has not ended
	Left  bool   `json:"left,omitempty"` // the node shut down cleanly
	// ID is the node's Kafka broker id. Unless a node requests its own, ids are assigned from 1 in
	// join order.
	ID int32 `json:"id"`
	// Embedded NATS server; renamed with each new disk.
	Server  string `json:"server,omitempty"`
	Version string `json:"version,omitempty"` // the node's Polylog version
	// Serves maps each protocol to its client address, and also announces format versions.
	Serves map[string]string `json:"serves,omitempty"`
}

// Writer tracks the last chunk accepted from a node.
type Writer struct {
	Epoch, Number uint64
	Incarnation   uint64 // identifies the process that owns the epoch
	Live          bool
	// Parts is the stream sequence of the first piece of an incomplete proposal, or 0.
	Parts uint64
}

const writerVersion = 1

func (w *Writer) Encode() []byte {
	b := []byte{writerVersion, 0}
	if w.Live {
		b[1] = 1
	}
	b = binary.BigEndian.AppendUint64(b, w.Epoch)
	b = binary.BigEndian.AppendUint64(b, w.Number)
	b = binary.BigEndian.AppendUint64(b, w.Parts)
	return binary.BigEndian.AppendUint64(b, w.Incarnation)
}

func ParseWriter(b []byte) (w Writer, err error) {
	if len(b) != 34 {
		return w, fmt.Errorf("cannot decode %x as a node's epoch and chunk number", b)
	}
	if b[0] != writerVersion {
		return w, &VersionError{"a node's stored write position", int(b[0]), writerVersion}
	}
	u := binary.BigEndian.Uint64
	return Writer{Live: b[1] == 1, Epoch: u(b[2:]), Number: u(b[10:]), Parts: u(b[18:]), Incarnation: u(b[26:])}, nil
}

// Roster decides which chunks are accepted. It is a deterministic state machine, so all nodes reach
// the same verdicts. The operations that it returns for each chunk persist its state in the log,
// from which it is loaded after a restart.
type Roster struct {
	Writers map[string]*Writer
	Members map[string]Member
	pieces  map[string]pieces
	// reread holds the number of each writer's last chunk that was reread.
	reread map[string]uint64
}

// pieces holds the parts of an incomplete proposal. They are joined once, because a growing slice
// would copy a large proposal five times while all later proposals wait.
type pieces struct {
	all   [][]byte
	bytes int
}

func (p pieces) with(piece []byte) pieces { return pieces{append(p.all, piece), p.bytes + len(piece)} }

func New() *Roster {
	return &Roster{Writers: map[string]*Writer{}, Members: map[string]Member{}, pieces: map[string]pieces{}, reread: map[string]uint64{}}
}

func Load(s *logstore.Store) (*Roster, error) {
	r := New()
	var err error
	s.Scan(WriterPrefix, func(key string, v []byte) bool {
		var w Writer
		if w, err = ParseWriter(v); err == nil {
			r.Writers[strings.TrimPrefix(key, WriterPrefix)] = &w
		}
		return err == nil
	})
	if err != nil {
		return nil, err
	}
	ms, err := ReadMembers(s)
	for _, m := range ms {
		r.Members[m.Name] = m
	}
	return r, err
}

// ReadMembers returns the members stored in a log, sorted by name.
func ReadMembers(s *logstore.Store) (ms []Member, err error) {
	s.Scan(MemberPrefix, func(key string, v []byte) bool {
		var m Member
		if err = json.Unmarshal(v, &m); err != nil {
			err = fmt.Errorf("decoding the member at key %q: %w", key, err)
		}
		ms = append(ms, m)
		return err == nil
	})
	return ms, err
}

// verdict says whether a chunk is accepted, or why it is not.
type verdict uint8

const (
	Accepted verdict = iota
	Repeated         // a duplicate
	Early            // an earlier chunk is missing, so the writer must resend
	Expired          // the chunk's epoch has ended, or has not begun
)

func (v verdict) String() string {
	return [...]string{"accepted", "repeated", "early", "expired"}[v]
}

// Judge returns the verdict for a chunk without changing the roster.
func (r *Roster) Judge(c *Chunk) verdict {
	w := r.Writers[c.Writer]
	if c.Kind == KindJoin {
		var epoch uint64
		if w != nil {
			epoch = w.Epoch
		}
		switch {
		case c.Number == 1 && c.Epoch == epoch+1:
			return Accepted
		case w != nil && c.Epoch == epoch && c.Incarnation == w.Incarnation:
			return Repeated
		}
		return Expired
	}
	switch {
	case w == nil || c.Epoch != w.Epoch || c.Incarnation != w.Incarnation || !w.Live:
		return Expired
	case c.Number <= w.Number:
		return Repeated
	case c.Number > w.Number+1:
		return Early
	}
	return Accepted
}

// Take applies an accepted chunk, and returns the operations that persist the roster's changes. If
// the chunk is a proposal's last piece, whole is the reassembled proposal. The chunk's bytes must
// not change afterwards.
func (r *Roster) Take(c *Chunk, sequence uint64) (ops []logstore.Op, whole []byte, err error) {
	w := r.Writers[c.Writer]
	if c.Kind == KindJoin {
		ops, err = r.join(c)
		return ops, nil, err
	}
	w.Number = c.Number
	if c.IsNamed() {
		ops = append(ops, c.noteNamed())
	}
	switch c.Kind {
	case KindPart:
		if w.Parts == 0 {
			w.Parts = sequence
		}
		if r.pieces[c.Writer].bytes+len(c.Body) > logstore.MaxTxn+logstore.MaxTxn/8 {
			return nil, nil, fmt.Errorf("%w: a proposal exceeds %d bytes", ErrBadChunk, logstore.MaxTxn)
		}
		r.pieces[c.Writer] = r.pieces[c.Writer].with(c.Body)
	case KindLast:
		whole = bytes.Join(r.pieces[c.Writer].with(c.Body).all, nil)
		delete(r.pieces, c.Writer)
		w.Parts = 0
	case KindGone, KindLeave, KindForget:
		if ops, err = r.end(c); err != nil {
			return nil, nil, err
		}
	}
	return append(ops, logstore.Put(WriterPrefix+c.Writer, w.Encode())), whole, nil
}

// join begins a writer's epoch.
func (r *Roster) join(c *Chunk) ([]logstore.Op, error) {
	var m Member
	if err := json.Unmarshal(c.Body, &m); err != nil {
		return nil, fmt.Errorf("%w: decoding the description of node '%s': %w", ErrBadChunk, c.Writer, err)
	}
	m.Name, m.Epoch, m.Live, m.Left = c.Writer, c.Epoch, true, false
	if m.ID == 0 || r.hasID(m.ID, c.Writer) {
		m.ID = r.idFor(c.Writer)
	}
	var ops []logstore.Op
	if was := r.Members[c.Writer].Server; was != "" && was != m.Server { // the node has lost its disk
		ops = append(ops, logstore.Put(ServerPrefix+was, []byte(c.Writer)))
	}
	r.Members[c.Writer] = m
	w := &Writer{Epoch: c.Epoch, Number: c.Number, Incarnation: c.Incarnation, Live: true}
	r.Writers[c.Writer] = w
	delete(r.pieces, c.Writer)
	return append(ops, putMember(m), logstore.Put(WriterPrefix+c.Writer, w.Encode())), nil
}

// hasID reports whether a member other than the named one uses id.
func (r *Roster) hasID(id int32, but string) bool {
	for name, m := range r.Members {
		if m.ID == id && name != but {
			return true
		}
	}
	return false
}

// idFor returns the node's existing id, or else the lowest unused one.
func (r *Roster) idFor(name string) int32 {
	if m, ok := r.Members[name]; ok {
		return m.ID
	}
	used := map[int32]bool{}
	for _, m := range r.Members {
		used[m.ID] = true
	}
	id := int32(1)
	for used[id] {
		id++
	}
	return id
}

// end applies a gone, leave or forget chunk. It ignores duplicates and chunks for other epochs.
func (r *Roster) end(c *Chunk) ([]logstore.Op, error) {
	name, epoch, err := parseTarget(c.Body)
	if err != nil {
		return nil, err
	}
	w, known := r.Writers[name]
	if !known || w.Epoch != epoch {
		return nil, nil
	}
	m := r.Members[name]
	if c.Kind == KindForget {
		if m.Live {
			return nil, nil
		}
		// Keep the Writer, so that epochs keep increasing if the node rejoins.
		delete(r.Members, name)
		ops := []logstore.Op{logstore.Remove(MemberPrefix + name)}
		if m.Server != "" {
			ops = append(ops, logstore.Put(ServerPrefix+m.Server, []byte(name)))
		}
		return ops, nil
	}
	if !w.Live {
		return nil, nil
	}
	w.Live, w.Parts = false, 0
	delete(r.pieces, name)
	m.Live, m.Left = false, c.Kind == KindLeave
	r.Members[name] = m
	ops := []logstore.Op{putMember(m)}
	if name != c.Writer {
		ops = append(ops, logstore.Put(WriterPrefix+name, w.Encode()))
	}
	return ops, nil
}

func putMember(m Member) logstore.Op {
	v, err := json.Marshal(m)
	if err != nil {
		panic("cannot encode a member as JSON: " + err.Error())
	}
	return logstore.Put(MemberPrefix+m.Name, v)
}

// FirstPart returns the lowest stream sequence that holds a piece of an incomplete proposal, or 0
// if there is none.
func (r *Roster) FirstPart() (first uint64) {
	for _, w := range r.Writers {
		if w.Parts != 0 && (first == 0 || w.Parts < first) {
			first = w.Parts
		}
	}
	return first
}

// Recollects reports whether an already applied chunk is the next one to reread for its writer's
// incomplete proposal. Duplicate and out-of-order chunks are skipped, as they were the first time.
func (r *Roster) Recollects(c *Chunk, sequence uint64) bool {
	w := r.Writers[c.Writer]
	if w == nil || w.Parts == 0 || sequence < w.Parts || c.Epoch != w.Epoch || c.Incarnation != w.Incarnation {
		return false
	}
	return sequence == w.Parts || c.Number == r.reread[c.Writer]+1
}

// Recollect rebuilds an incomplete proposal from an already applied chunk, when the stream is
// reread from the proposal's first piece.
func (r *Roster) Recollect(c *Chunk, sequence uint64) {
	if !r.Recollects(c, sequence) {
		return
	}
	r.reread[c.Writer] = c.Number
	if c.Kind == KindPart {
		r.pieces[c.Writer] = r.pieces[c.Writer].with(c.Body)
	}
}

// Clone copies the roster, except for the pieces of incomplete proposals.
func (r *Roster) Clone() *Roster {
	c := New()
	maps.Copy(c.Members, r.Members)
	for name, w := range r.Writers {
		c.Writers[name] = new(*w)
	}
	return c
}

// AllAre reports whether every node is known to satisfy the predicate able. Offline members count,
// because they will follow the replicated log or copy a log. It returns false until the given
// number of founding nodes has joined.
func (r *Roster) AllAre(able func(Member) bool, founders int) bool {
	for _, m := range r.Members {
		if !able(m) {
			return false
		}
	}
	return len(r.Writers) >= max(founders, 1) // writers include the nodes that were removed
}

// NodeOf returns the member that runs the named embedded server, or "".
func (r *Roster) NodeOf(server string) string {
	for name, m := range r.Members {
		if server != "" && m.Server == server {
			return name
		}
	}
	return ""
}
