package topic

import (
	"maps"
	"strings"
	"sync"
)

// An incident is a lost message or a broken guarantee that the protocol cannot report to the
// client. The views record incidents here, and the broker shows them to the operator as problems.

// IncidentKind is the type of an incident, and of the problem that reports it.
type IncidentKind string

// Incident kinds. An incident's name is a topic name, unless noted otherwise.
const (
	IncidentMissed         IncidentKind = "missed"
	IncidentOvertaken      IncidentKind = "overtaken"
	IncidentReadTooLate    IncidentKind = "read-too-late"
	IncidentReaderExpired  IncidentKind = "reader-expired"
	IncidentReaderRefused  IncidentKind = "reader-refused"
	IncidentShortWindow    IncidentKind = "short-replay-window"
	IncidentRetentionHeld  IncidentKind = "retention-held"
	IncidentLostOffset     IncidentKind = "lost-offset"
	IncidentLostState      IncidentKind = "lost-state"
	IncidentCompactedEnd   IncidentKind = "compacted-end"
	IncidentReusedOffsets  IncidentKind = "reused-offsets" // has no name
	IncidentSlowSubscriber IncidentKind = "slow-subscriber"
	IncidentPacketSize     IncidentKind = "packet-size"  // names an MQTT client
	IncidentUnsubscribed   IncidentKind = "unsubscribed" // names an MQTT client
	IncidentSuspended      IncidentKind = "suspended"    // names an MQTT client
	IncidentWithheld       IncidentKind = "withheld"     // names an MQTT client
	IncidentShareGaveUp    IncidentKind = "share-gave-up"
	IncidentKeptPurged     IncidentKind = "parked-purged"
	IncidentUnrouted       IncidentKind = "unrouted"
	IncidentHalfConnected  IncidentKind = "half-connected"
	IncidentMisrouted      IncidentKind = "misrouted"
	IncidentContentType    IncidentKind = "content-type"
	IncidentWrongVhost     IncidentKind = "wrong-vhost"
	IncidentUnbound        IncidentKind = "unbound"
	IncidentUnsorted       IncidentKind = "unsorted"
	IncidentIDsForgotten   IncidentKind = "ids-forgotten"
	IncidentSchemaBypassed IncidentKind = "schema-bypassed"
	IncidentSchemaLate     IncidentKind = "schema-late" // names a node
	IncidentDeviceMessages IncidentKind = "device-messages"
)

// IncidentsMax limits the distinct names tracked per kind. More would not help the operator.
const IncidentsMax = 100

// Incident aggregates the incidents with the same kind and name.
type Incident struct {
	Kind            IncidentKind
	Namespace, Name string
	Count           int64
	Detail          string // from the first occurrence
}

// incidents buffers incidents until TakeIncidents is called.
type incidents struct {
	mu     sync.Mutex
	byKind map[IncidentKind]map[place]*Incident
}

// NoteIncident adds n to the count of an incident. It calls detail, which may be nil, only for the
// first incident of a kind and name, and allocates only then.
func (c *Catalog) NoteIncident(kind IncidentKind, namespace, name string, n int64, detail func() string) {
	if n <= 0 {
		return
	}
	all := &c.incidents
	all.mu.Lock()
	defer all.mu.Unlock()
	if known := all.byKind[kind][place{namespace, name}]; known != nil {
		known.Count += n
		return
	}
	if len(all.byKind[kind]) >= IncidentsMax {
		return
	}
	if all.byKind == nil {
		all.byKind = map[IncidentKind]map[place]*Incident{}
	}
	if all.byKind[kind] == nil {
		all.byKind[kind] = map[place]*Incident{}
	}
	first := &Incident{Kind: kind, Namespace: strings.Clone(namespace), Name: strings.Clone(name), Count: n}
	if detail != nil {
		first.Detail = detail()
	}
	all.byKind[kind][place{first.Namespace, first.Name}] = first
}

// TakeIncidents returns this node's incidents since the last call, in no particular order.
func (c *Catalog) TakeIncidents() (taken []Incident) {
	all := &c.incidents
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, ofKind := range all.byKind {
		for _, in := range ofKind {
			taken = append(taken, *in)
		}
	}
	all.byKind = nil
	return taken
}

// ForgetIncidents drops the incidents of a deleted namespace.
func (c *Catalog) ForgetIncidents(namespace string) {
	c.incidents.mu.Lock()
	defer c.incidents.mu.Unlock()
	for _, ofKind := range c.incidents.byKind {
		maps.DeleteFunc(ofKind, func(p place, _ *Incident) bool { return p.namespace == namespace })
	}
}

// missIncident returns the incident kind for a message deleted before a reader saw it. Each ack
// policy has a different remedy.
func (t *Topic) missIncident() IncidentKind {
	switch t.AckPolicy {
	case Delete:
		return IncidentMissed
	case UntilRead:
		return IncidentReadTooLate
	}
	return IncidentOvertaken
}
