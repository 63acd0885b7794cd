package queue

import (
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// An event topic can hold other queues' messages too. A rollback skips a record only on request,
// and not if it has reason to think that the record was routed to the queue.

// shouldCopy reports whether the rollback copies a record. An error stops the rollback at it.
func (c *chunk) shouldCopy(m *message.Published, match cutover.Match) (bool, error) {
	if match == cutover.Routed || c.CopyUnrouted || c.SkipUnrouted && match == cutover.Uncertain {
		return true, nil
	}
	if c.SkipUnrouted && c.changedRoute == "" {
		return false, nil
	}
	record := fmt.Sprintf("a record with exchange %q and routing key %q", m.Exchange, m.RoutingKey)
	reason := "its bindings do not match " + record + "; bind the queue, or choose -unrouted skip or -unrouted copy"
	if match == cutover.Uncertain {
		reason = record + " may have been routed to it by " + hiddenRoutes + "; both -unrouted skip and -unrouted copy will copy such records"
	} else if c.changedRoute != "" {
		reason = fmt.Sprintf("%s was changed or removed, so %s may belong to the queue; "+
			"restore it, let the group catch up, or choose -unrouted copy", c.changedRoute, record)
	}
	return false, c.q.refuseMove("is still cut over, because " + reason)
}

const hiddenRoutes = "BCC, a random exchange or an MQTT topic"

// unroutedReport tells the operator about the records that the bindings do not route to the queue.
type unroutedReport struct {
	uncertain int64
	skipped   []skippedAddress
	others    int64 // records skipped with addresses beyond skippedAddressesMax
}

type skippedAddress struct {
	exchange, key string
	records       int64
}

const skippedAddressesMax = 20

func (r unroutedReport) clone() unroutedReport {
	r.skipped = slices.Clone(r.skipped)
	return r
}

func (r *unroutedReport) skip(m *message.Published) {
	i := slices.IndexFunc(r.skipped, func(a skippedAddress) bool {
		return a.exchange == string(m.Exchange) && a.key == string(m.RoutingKey)
	})
	switch {
	case i >= 0:
		r.skipped[i].records++
	case len(r.skipped) < skippedAddressesMax:
		r.skipped = append(r.skipped, skippedAddress{string(m.Exchange), string(m.RoutingKey), 1})
	default:
		r.others++
	}
}

func (r *unroutedReport) warnings() (warnings []string) {
	if r.uncertain > 0 {
		warnings = append(warnings, fmt.Sprintf("%d of the copied records may belong to other queues, because they were routed by %s", r.uncertain, hiddenRoutes))
	}
	for _, a := range r.skipped {
		warnings = append(warnings, fmt.Sprintf("skipped %d with exchange %q and routing key %q", a.records, a.exchange, a.key))
	}
	if r.others > 0 {
		warnings = append(warnings, fmt.Sprintf("skipped %d with other exchanges or routing keys", r.others))
	}
	return warnings
}
