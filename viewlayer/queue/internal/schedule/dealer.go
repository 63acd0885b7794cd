package schedule

// State says whether a node takes a queue's messages itself or lets the log dispatch (deal) them.
// The node derives it from the log at each dispatch, because any node can stop the dealing by
// removing the queue's dispatch config.
type State uint8

const (
	// Taking means that the node claims messages itself, and requests none from the log.
	Taking State = iota
	// Registering is like Taking, while the node registers its consumers so that dealing can start.
	Registering
	// Opening means that the consumers of all other nodes are registered, so this node enables
	// dealing.
	Opening
	// Dealing means that dealing is on, and the node requests messages for its consumers' credit.
	Dealing
)

// WhileNotDealing returns the node's state when dealing is allowed but not active. Dealing can only
// start once all consumers are registered, because an unregistered consumer would get no messages.
func WhileNotDealing(othersAreRegistered, ownAreRegistered bool) State {
	switch {
	case othersAreRegistered:
		return Opening
	case !ownAreRegistered:
		return Registering
	}
	return Taking
}

// IsServed reports whether the log serves the node's consumers, so that the node must not take.
func (s State) IsServed() bool { return s == Opening || s == Dealing }

// passedOverMax is the backlog above which a node takes messages although it has active requests.
// The log serves only about fifty requests per transaction.
const passedOverMax = 32

// Dealer holds a node's dealing state for one queue between dispatches.
type Dealer struct {
	wasOpen, hadRequeued bool
	hasYielded           bool  // Yields has returned true since dealing was last on
	askedAt              int64 // the cursor at the last request for waiting messages, plus one
}

// Observe records whether dealing is on and whether requeued messages exist. It reports whether
// either has just ended, which starts a cooldown.
func (d *Dealer) Observe(isOpen, hasRequeued bool) (coolsDown bool) {
	coolsDown = d.wasOpen && !isOpen || d.hadRequeued && !hasRequeued
	d.wasOpen, d.hadRequeued, d.hasYielded = isOpen, hasRequeued, d.hasYielded && !isOpen
	return coolsDown
}

// Yields reports whether an Opening node should wait for one more cooldown. With dealing, the first
// node to ask would get a whole burst, whereas taking turns spreads it. Steady traffic outlasts the
// cooldown, and is then dealt.
func (d *Dealer) Yields(waiting int64, hasCompetitors bool) bool {
	yields := waiting > 0 && hasCompetitors && !d.hasYielded
	d.hasYielded = d.hasYielded || yields
	return yields
}

// Backlog describes messages that wait although the node is Opening or Dealing.
type Backlog struct {
	Waiting     int64
	Credit      int64 // the credit of the node's consumers, minus the offers in flight
	Cursor      int64
	HasRequests bool // the node has active requests
}

// MustTake reports whether the node falls back to Taking, because requests would not clear the
// backlog or have already failed to.
func (d *Dealer) MustTake(b Backlog) bool {
	return b.Waiting > b.Credit || b.HasRequests && b.Waiting > passedOverMax || d.askedAt == b.Cursor+1
}

// NoteRequest records that the node has requested the messages that wait at a cursor.
func (d *Dealer) NoteRequest(cursor int64) { d.askedAt = cursor + 1 }
