package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/internal/printable"
)

func traceCommand() Command {
	call := apiCall{
		name: "topic trace", arguments: "ID", perform: trace,
		flags: map[string]string{
			"since":   "search back this `DURATION`, such as 30m, 7d or all (default 1h)",
			"topic":   "search only this `TOPIC`",
			"header":  "match only the header with this `NAME`, such as message-id",
			"bucket":  "search all remote records (default: only the last two hours of direct topics)",
			"count":   "stop after `N` messages (default 100)",
			"timeout": "stop after this `DURATION` (default 1m)",
		},
	}
	return Command{
		Name: "trace", Summary: "find a message by ID and show who has consumed it", Run: call.run,
		Usage: `polylog trace ID [flags]

Finds messages whose message ID, correlation ID, key or any header equals ID, without consuming them. Searches
the last hour and all waiting messages, in every topic of the vhost that you have permission to read.
Exits with status 1 if nothing is found.

` + needsSecret,
	}
}

const (
	// tracePage is the most messages that one request may ask for.
	tracePage = 100
	// unsearchedShown limits the lines about ranges that were not searched.
	unsearchedShown = 100
)

// tracing holds a running trace and the totals of its responses. Only -json keeps the messages.
type tracing struct {
	*apiRequest
	sum   polylog.Traced
	found int64
}

func trace(r *apiRequest) error {
	most, err := strconv.ParseInt(cmp.Or(r.query.Get("count"), "100"), 10, 64)
	if err != nil || most < 1 {
		return errors.New("'count' must be a positive whole number")
	}
	timeout, err := time.ParseDuration(cmp.Or(r.query.Get("timeout"), "1m"))
	if err != nil || timeout <= 0 {
		return errors.New("'timeout' must be a duration such as 30s or 5m")
	}
	r.query.Del("timeout")
	t := tracing{apiRequest: r, sum: polylog.Traced{Messages: []*polylog.TracedMessage{}, Unsearched: []polylog.Unsearched{}}}
	stopped, err := t.search(most, time.Now().Add(timeout))
	if err != nil {
		return err
	}
	if r.asJSON {
		err = json.NewEncoder(r.Stdout).Encode(t.sum)
	} else {
		err = t.printEnd(stopped)
	}
	switch {
	case err != nil || t.found > 0:
		return err
	case stopped != "":
		return errors.New("no message was found so far")
	}
	return errors.New("no message was found")
}

// search prints messages as it finds them. If it stops early, it returns the reason.
func (t *tracing) search(most int64, until time.Time) (stopped string, err error) {
	p := t.progress("searching")
	defer p.end()
	for {
		t.query.Set("count", strconv.FormatInt(min(most-t.found, tracePage), 10))
		answer, err := t.ask()
		if t.ctx.Err() != nil {
			return "the search was interrupted", nil
		}
		var page polylog.Traced
		if err == nil {
			err = decode(answer, &page)
		}
		if err == nil && len(page.Messages) > 0 {
			p.end()
		}
		if err == nil {
			err = t.add(&page)
		}
		switch now := time.Now(); {
		case err != nil || page.Done:
			return "", err
		case t.found >= most:
			return "the search stopped at -count", nil
		case now.After(until):
			return "the search stopped at -timeout; raise that, or name a -topic", nil
		case now.After(p.next):
			p.next = now.Add(p.step())
			p.print(fmt.Sprintf("%s read, at most %s left", counted(t.sum.Scanned.Scanned, "record"), thousands(page.Remaining)))
		}
		t.query.Set("next", page.Next)
	}
}

func (t *tracing) add(page *polylog.Traced) error {
	page.Scanned.Scanned += t.sum.Scanned.Scanned
	t.sum.Scanned, t.sum.Since, t.found = page.Scanned, page.Since, t.found+int64(len(page.Messages))
	for _, u := range page.Unsearched {
		if !slices.Contains(t.sum.Unsearched, u) && (len(t.sum.Unsearched) < unsearchedShown || u.Topic == "") {
			t.sum.Unsearched = append(t.sum.Unsearched, u)
		}
	}
	if t.asJSON {
		t.sum.Messages = append(t.sum.Messages, page.Messages...)
		return nil
	}
	var text strings.Builder
	for _, m := range page.Messages {
		printTraced(&text, m)
	}
	_, err := io.WriteString(t.Stdout, text.String())
	return err
}

func (t *tracing) printEnd(stopped string) error {
	var text strings.Builder
	scope := "of any age"
	if t.sum.Since > 0 {
		scope = "those since " + timeInUTC(t.sum.Since) + ", and all that still wait"
	}
	if t.sum.Next != "" { // the node has responded
		fmt.Fprintf(&text, "found %d among %s: %s\n", t.found, counted(t.sum.Scanned.Scanned, "record"), scope)
	}
	for _, u := range t.sum.Unsearched {
		fmt.Fprintln(&text, "not searched:", printable.Line(u.Text))
	}
	if stopped != "" {
		fmt.Fprintln(&text, "not searched: the rest, because", stopped)
	}
	text.WriteString("A deleted record leaves no trace, and a queue deletes acknowledged messages unless its ack.policy keeps them.\n")
	_, err := io.WriteString(t.Stdout, text.String())
	return err
}

func timeInUTC(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339) }

func printTraced(w *strings.Builder, m *polylog.TracedMessage) {
	switch at := timeInUTC(m.Time); {
	case m.Place == polylog.PlaceParked:
		fmt.Fprintf(w, "%s  parked until a dead-letter target takes it", word(m.Topic))
	case m.Place == polylog.PlaceDelayed && m.Topic == "":
		fmt.Fprintf(w, "exchange %s  delayed until %s", word(m.Exchange), at)
	case m.Place == polylog.PlaceDelayed:
		fmt.Fprintf(w, "%s  delayed until %s", word(m.Topic), at)
	case m.Death != nil: // the broker wrote this dead letter
		fmt.Fprintf(w, "%s %d:%d  stored %s", word(m.Topic), m.Partition, m.Offset, at)
	default:
		fmt.Fprintf(w, "%s %d:%d  stored %s by %s", word(m.Topic), m.Partition, m.Offset, at, m.Protocol)
	}
	if m.Death != nil && m.Waited && m.Death.Reason == "expired" {
		fmt.Fprintf(w, ", after a delay in %s", word(m.Death.Queue))
	} else if m.Death != nil {
		fmt.Fprintf(w, ", %s in %s", word(m.Death.Reason), word(m.Death.Queue))
	}
	if m.Capture {
		w.WriteString(", in a capture topic")
	}
	if m.Header == nil {
		w.WriteString(" (key)\n")
	} else {
		fmt.Fprintf(w, " (%s)\n", word(*m.Header))
	}
	width := 0
	for _, s := range m.Readers {
		width = max(width, len(readerLabel(s)))
	}
	for _, s := range m.Readers {
		by := ""
		if s.Holder != "" {
			by = fmt.Sprintf(" by %q", cmp.Or(s.HolderConnection.Name, s.Holder))
		}
		fmt.Fprintf(w, "  %-*s  %s%s%s\n", width, readerLabel(s), s.State, by, printable.Line(s.Detail))
	}
}

func readerLabel(s *polylog.ReaderState) string {
	switch {
	case s.Name != "":
		return s.Kind + " " + word(s.Name)
	case s.Kind == "queue":
		return "the queue"
	}
	return s.Kind
}
