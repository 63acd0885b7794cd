package schedule

// Traits are the properties of a queue that restrict how its messages are claimed.
type Traits struct {
	SingleActive   bool
	LengthLimit    bool
	RequeuesAtTail bool
	Priorities     bool // more than one message priority is in use
	Partitioned    bool
	ShortTTL       bool // requeuing a refused provisional claim could outlast its arrival grace
	Special        bool // a plain topic, a share, a direct topic, or __undelivered
}

// Modes are the mechanisms that a queue may use in addition to plain takes.
type Modes struct{ Turns, Preclaims, OnAppend bool }

// Modes returns the mechanisms that a queue with these traits may use.
func (t Traits) Modes() Modes {
	switch {
	case t.SingleActive:
		return Modes{}
	case t.LengthLimit, t.RequeuesAtTail, t.Priorities: // these depend on which messages are ready
		return Modes{Turns: true}
	case t.Partitioned, t.ShortTTL, t.Special:
		return Modes{Turns: true, Preclaims: true}
	}
	return Modes{Turns: true, Preclaims: true, OnAppend: true}
}
