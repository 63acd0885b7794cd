package schedule

// State says whether a node takes a queue's messages itself or lets the log assign them.
// The node derives it from the log at each dispatch, because any node can stop the dispatch on
// append by removing the queue's dispatch config.
type State uint8

const (
	// Taking means that the node claims messages itself, and requests none from the log.
	Taking State = iota
	// Registering is like Taking, while the node registers its consumers so that dispatch on append
	// can start.
	Registering
	// Opening means that the consumers of all other nodes are registered, so this node enables
	// dispatch on append.
	Opening
	// OnAppend means that dispatch on append is on, and the node requests messages for its consumers'
	// credit.
	OnAppend
)

// WhileNotOnAppend returns the node's state when dispatch on append is allowed but not active.
// Dispatch on append can only start once all consumers are registered, because an unregistered
// consumer would get no messages.
func WhileNotOnAppend(othersAreRegistered, ownAreRegistered bool) State {
	switch {
	case othersAreRegistered:
		return Opening
	case !ownAreRegistered:
		return Registering
	}
	return Taking
}

// IsServed reports whether the log serves the node's consumers, so that the node must not take.
func (s State) IsServed() bool { return s == Opening || s == OnAppend }

// passedOverMax is the backlog above which a node takes messages although it has active requests.
// The log serves only about fifty requests per transaction.
const passedOverMax = 32

// OnAppendControl holds a node's dispatch on append state for one queue between dispatches.
type OnAppendControl struct {
	wasOpen, hadRequeued bool
	hasYielded           bool  // Yields has returned true since dispatch on append was last on
	askedAt              int64 // the cursor at the last request for waiting messages, plus one
}

// Observe records whether dispatch on append is on and whether requeued messages exist. It reports
// whether either has just ended, which starts a cooldown.
func (d *OnAppendControl) Observe(isOpen, hasRequeued bool) (coolsDown bool) {
	coolsDown = d.wasOpen && !isOpen || d.hadRequeued && !hasRequeued
	d.wasOpen, d.hadRequeued, d.hasYielded = isOpen, hasRequeued, d.hasYielded && !isOpen
	return coolsDown
}

// Yields reports whether an Opening node should wait for one more cooldown. With dispatch on
// append, the first node to ask would get a whole burst, whereas taking turns spreads it. Steady
// traffic outlasts the cooldown, and is then assigned.
func (d *OnAppendControl) Yields(waiting int64, hasCompetitors bool) bool {
	yields := waiting > 0 && hasCompetitors && !d.hasYielded
	d.hasYielded = d.hasYielded || yields
	return yields
}

// Backlog describes messages that wait although the node is Opening or OnAppend.
type Backlog struct {
	Waiting     int64
	Credit      int64 // the credit of the node's consumers, minus the provisional claims in flight
	Cursor      int64
	HasRequests bool // the node has active requests
}

// MustTake reports whether the node falls back to Taking, because requests would not clear the
// backlog or have already failed to.
func (d *OnAppendControl) MustTake(b Backlog) bool {
	return b.Waiting > b.Credit || b.HasRequests && b.Waiting > passedOverMax || d.askedAt == b.Cursor+1
}

// NoteRequest records that the node has requested the messages that wait at a cursor.
func (d *OnAppendControl) NoteRequest(cursor int64) { d.askedAt = cursor + 1 }
