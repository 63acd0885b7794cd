package bridge

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Handler serves /metrics and /readyz.
func (b *Bridge) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /readyz", b.serveReady)
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
		_, _ = w.Write(b.metrics()) // the client has left
	})
	return mux
}

// serveReady counts a copy in reserve as ready, so that it can replace the one that works.
func (b *Bridge) serveReady(w http.ResponseWriter, _ *http.Request) {
	all := b.allVhosts()
	isApart := func(v *vhost) bool {
		v.mu.Lock()
		defer v.mu.Unlock()
		return v.state == apart
	}
	if len(all) == 0 || slices.ContainsFunc(all, isApart) {
		http.Error(w, "the sides are apart", http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ready")
}

// family is a metric, and its lines.
type family struct {
	name, kind, help string
	lines            bytes.Buffer
}

var labelEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

func label(name, value string) string {
	return name + `="` + labelEscapes.Replace(strings.ToValidUTF8(value, "\uFFFD")) + `"`
}

func (f *family) add(labels string, value any) {
	if is, isBool := value.(bool); isBool {
		value = map[bool]int{true: 1}[is]
	}
	fmt.Fprintf(&f.lines, "%s{%s} %v\n", f.name, labels, value)
}

func (b *Bridge) metrics() []byte {
	var all []*family
	define := func(name, kind, help string) *family {
		all = append(all, &family{name: "polylog_import_" + name, kind: kind, help: help})
		return all[len(all)-1]
	}
	var (
		isJoined  = define("joined", "gauge", "1 if this copy joins the vhost, and 0 if it waits in reserve or for a side.")
		lookAge   = define("look_age_seconds", "gauge", "The time since this copy last compared the sides.")
		conflicts = define("conflicts", "gauge", "Objects whose declarations differ between the sides.")
		dropped   = define("dropped_total", "counter", "Messages for temporary queues whose clients had left.")
		waiting   = define("waiting_messages", "gauge", "Messages that have yet to cross. Only a queue that flows has it, with its direction.")
		crossed   = define("crossed_total", "counter", "Messages that have crossed. The empty queue stands for all temporary ones.")
		refusals  = define("refusals_total", "counter", "Tries to store messages that the other side has refused or not answered.")
	)
	for _, v := range b.allVhosts() {
		vhost := label("vhost", v.name)
		addTally := func(labels string, t *tally) {
			if toHere, toThere, n := t.crossed[here].Load(), t.crossed[there].Load(), t.refusals.Load(); toHere+toThere+n > 0 {
				crossed.add(labels+`,to="here"`, toHere)
				crossed.add(labels+`,to="there"`, toThere)
				refusals.add(labels, n)
			}
		}
		v.mu.Lock()
		isJoined.add(vhost, v.state == joined)
		if v.state == joined {
			lookAge.add(vhost, time.Since(v.looked).Seconds())
			conflicts.add(vhost, len(v.conflicts))
		}
		dropped.add(vhost, v.temporary.dropped.Load())
		addTally(vhost+`,queue=""`, &v.temporary)
		for _, name := range slices.Sorted(maps.Keys(v.queues)) {
			q, labels := v.queues[name], vhost+","+label("queue", name)
			addTally(labels, q.tally)
			if q.flow.isOn && v.state == joined {
				waiting.add(labels+","+label("to", q.flow.to()), q.counts[q.flow.from].ready)
			}
		}
		v.mu.Unlock()
	}
	var text []byte
	for _, f := range all {
		text = fmt.Appendf(text, "# HELP %s %s\n# TYPE %[1]s %[3]s\n%s", f.name, f.help, f.kind, f.lines.Bytes())
	}
	return text
}
