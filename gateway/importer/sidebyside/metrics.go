package sidebyside

import (
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer/importmetrics"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// Handler serves /metrics and /readyz.
func (b *Bridge) Handler() http.Handler { return importmetrics.Handler(b.fillMetrics, b.isReady) }

// isReady is also true for a standby importer, so that it can replace the active one.
func (b *Bridge) isReady() bool {
	all := b.allVhosts()
	return len(all) > 0 && !slices.ContainsFunc(all, func(v *vhost) bool {
		v.mu.Lock()
		defer v.mu.Unlock()
		return v.state == apart
	})
}

func (b *Bridge) fillMetrics(p *importmetrics.Page) {
	var (
		isJoined  = p.Define("joined", "gauge", "1 if this importer has joined the vhost, and 0 if it is on standby or waits for a broker.")
		lookAge   = p.Define("look_age_seconds", "gauge", "The time since this importer last compared the brokers.")
		conflicts = p.Define("conflicts", "gauge", "Objects whose declarations differ between the brokers.")
		dropped   = p.Define("dropped_total", "counter", "Messages for temporary queues whose clients had left.")
		waiting   = p.Define("waiting_messages", "gauge", "Messages waiting to be forwarded, by direction. Only forwarded queues have this metric.")
		crossed   = p.Define("crossed_total", "counter", "Forwarded messages. The empty queue label covers all temporary queues.")
		refusals  = p.Define("refusals_total", "counter", "Attempts to store messages that the other broker has refused or not answered.")
		stranded  = p.Define("stranded_messages", "gauge", "Messages that are neither consumed nor forwarded. Queues without any are omitted.")
		verdicts  = p.Define("verdicts", "gauge", "Queues, streams and bound topics that may move, have moved or must wait.")
		losses    = p.Define("losses", "gauge", "Queues and streams from which a broker has removed messages before they were forwarded.")
	)
	for _, v := range b.allVhosts() {
		vhost := importmetrics.Label("vhost", v.name)
		addTally := func(labels string, t *tally) {
			if toHere, toThere, n := t.crossed[here].Load(), t.crossed[there].Load(), t.refusals.Load(); toHere+toThere+n > 0 {
				crossed.Add(labels+`,to="here"`, toHere)
				crossed.Add(labels+`,to="there"`, toThere)
				refusals.Add(labels, n)
			}
		}
		judged, lost := map[[2]string]int{}, 0
		for _, row := range v.rows() {
			judged[[2]string{row.Kind, row.Verdict}]++
			lost += min(len(row.Lost), 1)
		}
		v.mu.Lock()
		if v.state != inReserve {
			losses.Add(vhost, lost)
			for _, kind := range []string{"queue", "stream", "topic"} {
				for _, verdict := range []string{importapi.MayMove, importapi.HasMoved, importapi.MustWait} {
					verdicts.Add(vhost+","+importmetrics.Label("kind", kind)+","+importmetrics.Label("verdict", verdict), judged[[2]string{kind, verdict}])
				}
			}
		}
		isJoined.Add(vhost, v.state == joined)
		if v.state == joined {
			lookAge.Add(vhost, time.Since(v.looked).Seconds())
			conflicts.Add(vhost, len(v.conflicts))
		}
		dropped.Add(vhost, v.temporary.dropped.Load())
		addTally(vhost+`,queue=""`, &v.temporary)
		queues := maps.Clone(v.queues)
		maps.Copy(queues, v.relays)
		for _, name := range slices.Sorted(maps.Keys(queues)) {
			q, labels := queues[name], vhost+","+importmetrics.Label("queue", name)
			addTally(labels, q.tally)
			for w, side := range [...]string{here: "here", there: "there"} {
				if n := q.stranded(where(w)); n > 0 && v.state == joined {
					stranded.Add(labels+","+importmetrics.Label("side", side), n)
				}
			}
			if q.flow.isOn && v.state == joined {
				waiting.Add(labels+","+importmetrics.Label("to", q.flow.to()), q.counts[q.flow.from].ready)
			}
		}
		v.mu.Unlock()
	}
}
