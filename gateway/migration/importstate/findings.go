package importstate

import (
	"bytes"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/logstore"
)

// Findings gives the node the parts of the reports on RabbitMQ that it acts on. It decodes each
// report once. A report counts until its migration ends, because the workers at the source keep
// consuming while the importer is stopped. Findings is safe for concurrent use.
type Findings struct {
	Store   *logstore.Store
	byVhost sync.Map // of *findings
}

type findings struct {
	stored   []byte
	bypassed map[string]bool
	losses   []importapi.Row
}

var noFindings findings

func (f *Findings) of(vhost string) *findings {
	stored, _ := f.Store.Get(inVhost(reportPrefix, vhost) + importapi.KindRabbitMQ)
	known, isKnown := f.byVhost.Load(vhost)
	switch {
	case len(stored) < timeBytes:
		if isKnown {
			f.byVhost.Delete(vhost)
		}
		return &noFindings
	case isKnown && bytes.Equal(known.(*findings).stored, stored):
		return known.(*findings)
	}
	next := &findings{stored: stored, bypassed: map[string]bool{}}
	r, _ := Stamp{deflated: stored[timeBytes:]}.Report(false) // `import status` shows the error
	for _, row := range r.Rows {
		// An older importer or node reports only the consumers.
		if row.Kind == "queue" && (row.IsBypassed || row.ConsumersThere > 0) {
			next.bypassed[row.Name] = true
		}
		if len(row.Lost) > 0 {
			next.losses = append(next.losses, row)
		}
	}
	f.byVhost.Store(vhost, next)
	return next
}

// IsBypassed reports whether a queue has workers at the source. See importapi.Row.IsBypassed.
func (f *Findings) IsBypassed(vhost, queue string) bool { return f.of(vhost).bypassed[queue] }

// EachLoss calls use with the losses that the importer has noticed since the given time.
func (f *Findings) EachLoss(vhost string, since time.Time, use func(name, what string)) {
	for _, row := range f.of(vhost).losses {
		for _, loss := range row.Lost {
			if loss.Millis >= since.UnixMilli() {
				use(row.Name, loss.What)
			}
		}
	}
}
