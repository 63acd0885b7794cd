package session

import (
	"sync"
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/direct"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// Delivery is a message on its way to one client. It is valid during the call it is passed to,
// except that a payload of message.ConstantBytes or more may be kept.
type Delivery struct {
	Message         *message.MQTT
	SubscriptionIDs []uint32
	Expiry          uint32 // seconds left, if the message expires
	PacketID        uint16
	QoS             uint8
	Retain, Dup     bool
	IsReplay        bool // a stored retained message that is sent because of a new subscription
}

// Sink is a session's connection. Its methods must neither block nor call the session. Except for
// Disconnect, they are called one at a time.
type Sink interface {
	// HasCapacity reports whether the connection can accept another message. After returning false,
	// the connection calls Session.Wake when it has capacity again.
	HasCapacity() bool
	// Send sends a PUBLISH. It reports false if the packet is larger than the client accepts.
	Send(Delivery) bool
	// Release sends a PUBREL.
	Release(packetID uint16)
	// Disconnect makes the connection end and call Session.Close.
	Disconnect(reason error)
}

// Session is the session of a connected client. Wake may be called from any goroutine, the other
// methods from the one that reads the connection.
type Session struct {
	v          *View
	id         sessionID
	sink       Sink
	principal  *access.Principal
	stopWatch  func() // stops watching the principal; nil until Connect has succeeded
	header     header
	owned      logstore.Condition // the condition that this connection still owns the stored header
	persistent bool               // the session outlives the connection
	publisher  uint64             // marks the client's own messages
	window     int                // messages that may be in flight to the client
	receiveMax int                // QoS 2 messages that may be in flight from the client
	done       chan struct{}      // closed when the session has left View.online

	keepsBacklog, isBridge bool // see Request

	incoming packetIDs       // QoS 2 publishes that are stored and not released
	producer direct.Producer // only Publish uses it
	noLocal  atomic.Int32    // number of subscriptions with the No Local option
	// hasEchoes means that the client has published to its own subscriptions since awaitEchoes.
	hasEchoes bool
	// renewsUntil is the time in Unix ms until which a new subscription may be renewing one that a
	// restore has lost, or 0.
	renewsUntil  int64
	startedClean bool // the connection has not asked to resume a session, or was not allowed to

	changing sync.Mutex // held to change the subscriptions, and sufficient to read them
	saving   sync.Mutex // keeps saves in the order of their snapshots

	suspended []string // the filters that were reported as suspended; guarded by changing

	mu            sync.Mutex
	subscriptions map[string]*subscription // by their filters as the client wrote them
	rights        readRights
	filterBytes   int
	indexBytes    int                // the memory of the subscriptions
	filters       trie[subscription] // the subscriptions that are not shared
	unshared      int                // number of subscriptions in filters
	qos0Filters   int                // number of subscriptions in filters with QoS 0
	homes         map[string]int     // number of subscriptions in filters, by home topic
	rules         *ruleSet           // the rules from which homes was computed
	formers       []formerSubscription
	ended         endedSubscriptions
	changes       int // counts the changes of the subscriptions
	matched       []*subscription
	cursors       map[logstore.Shard]*cursor
	wildcards     *wildcardFeeds // the feeds in which the session has implicit cursors; nil without a wildcard filter
	saveAll       bool           // the next save includes the implicit cursors
	hasChunks     bool           // the log may have chunks of cursors
	behind        []*cursor
	hurried       []*cursor // lagging cursors with a new message; they may be missing from behind
	hurriedLead   int       // how many more messages the hurried cursors have had than the others
	stalled       []*cursor // cursors that wait for the window, and whose QoS 0 messages the pump sends ahead
	walks         []walk    // retained messages to send, before anything from the cursors
	walkWaits     bool      // the next retained message needs a window slot
	ahead         lookahead
	flights       flights
	releases      []uint16 // PUBRELs that wait for a save
	settled       []string // keys that the next save removes: mostly claims
	waiting       []*group // groups that wait for capacity in this session
	departure     departure
	losses        lossLog
	remote        *remoteReads  // nil unless a read waits for the bucket
	stepped       chan struct{} // closed by the pump's next step; nil if nobody waits

	loaded, paused, pumping, failed, closed bool
	waitsToPass                             bool // a waiting group could not even send QoS 0
	isLeaving                               bool // a subscription may have its leaving field set
	reportsProgress                         bool // save the progress for Readers, even if the session is not persistent
	changed                                 bool // the session is in View.unsaved
}

// Resume starts deliveries after Connect or Subscribe, once the connection has sent its response.
func (s *Session) Resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paused = false
	s.remote.retrySoon()
	s.wake()
}

// Wake tells the session that the connection has capacity again, or that acknowledgements have
// arrived.
func (s *Session) Wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wake()
}

func (s *Session) wake() {
	s.wakeGroups()
	if !s.pumping && s.nextStep() != nil {
		s.pumping = true
		s.v.spawn(s.pump)
	}
}

// pump does the session's work that needs the disk. Its goroutine runs only when needed.
func (s *Session) pump() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for step := s.nextStep(); step != nil && s.v.ctx.Err() == nil; step = s.nextStep() {
		if err := step(s); err != nil {
			s.failed = true
			s.sink.Disconnect(err)
		}
		s.wakeGroups()
		s.noteStep()
	}
	s.pumping = false
	s.noteStep()
	if len(s.walks)+s.countBehind()+s.flights.queued.len() == 0 && s.remote == nil {
		s.ahead = lookahead{}
		s.hurried = nil
	}
}

// settledMax bounds the claims that wait for the periodic save.
const settledMax = 256

// nextStep returns what the pump can do now, or nil. A step is called with s.mu held, and releases
// it while it reads or writes the log.
func (s *Session) nextStep() func(*Session) error {
	queued := s.flights.queued.all()
	switch {
	case s.closed || s.failed || s.paused:
		return nil
	case len(queued) > 0 && s.maySend(&queued[0]):
		return (*Session).sendQueued
	case len(s.walks) > 0 && (s.hasCapacity() || !s.walkWaits && s.sink.HasCapacity()):
		return (*Session).sendRetained
	case len(s.releases) > 0 || len(queued) > 0 && queued[0].unsaved:
		return (*Session).saveFlights
	case len(s.settled) >= settledMax:
		return (*Session).saveSettled
	case s.countBehind() > 0 && s.hasCapacity():
		return (*Session).catchUp
	case len(s.stalled) > 0 && s.mayPass():
		return (*Session).passPage
	}
	return nil
}

// maySend reports whether the first queued flight can be sent now.
func (s *Session) maySend(f *flight) bool {
	return !f.unsaved && (f.qos == 0 || s.flights.sent.len() < s.window) && s.sink.HasCapacity()
}

func (s *Session) hasCapacity() bool { return s.flights.len() < s.window && s.sink.HasCapacity() }

// unlocked runs f without s.mu, which the caller holds.
func (s *Session) unlocked(f func()) {
	s.mu.Unlock()
	defer s.mu.Lock()
	f()
}
