package rabbitmq

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

func TestHeldMessagesAreCountedByTheQueuesAndAfterTheTransfers(t *testing.T) {
	t.Parallel()
	for _, isQuorum := range []bool{false, true} {
		// The import has moved messages, and the statistics show nothing of the one that is held.
		transferred, q := time.Now().Add(-2*countsLag), &rabbitQueue{vhost: "/", name: "jobs", isQuorum: isQuorum, moved: 4}
		if isQuorum {
			transferred = time.Now().Add(time.Second - countsLag)
		}
		source := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			held := 0
			if r.URL.Query().Get("enable_queue_totals") == "true" && time.Since(transferred) >= countsLag {
				held = 1
			}
			fmt.Fprintf(w, `[{"vhost": "/", "name": "jobs", "messages_unacknowledged": %d}]`, held)
		}))
		t.Cleanup(source.Close)
		r := RabbitMQ{Job: &importer.Job{}, Management: &url.URL{Scheme: "http", Host: source.Listener.Addr().String()}, queues: []*rabbitQueue{q}}
		if err := r.leaveUnacknowledged(t.Context(), transferred); err != nil || !r.IsLeft(q.object()) {
			t.Errorf("with isQuorum = %t, %q are left (%v)", isQuorum, r.Left(), err)
		}
	}
}

func TestFinishNamesDeadLettersThatAQueueStillHolds(t *testing.T) {
	t.Parallel()
	r := RabbitMQ{Job: &importer.Job{}, queues: []*rabbitQueue{{vhost: "/", name: "delay"}, {vhost: "/", name: "jobs"}}}
	r.Management = managementAPI(t, map[string]string{countsQuery: `[{"vhost": "/", "name": "delay", "messages": 7, "messages_ready": 2},
		{"vhost": "/", "name": "jobs", "messages": 2, "messages_ready": 2}]`})
	err := r.leaveUnacknowledged(t.Context(), time.Now().Add(-2*countsLag))
	if left := r.Left(); err != nil || len(left) != 1 || !strings.Contains(left[0], "'delay' in vhost '/': it holds 5 messages") {
		t.Errorf("%q are left (%v)", left, err)
	}
}

func TestAFederationThatAppearsIsNamedOnceAndWithoutItsAddress(t *testing.T) {
	t.Parallel()
	var warnings string
	n := (&RabbitMQ{Job: &importer.Job{Warn: func(line string) { warnings += line }}}).newNewcomers(nil, nil)
	file := definitions{"parameters": json.RawMessage(`[{"vhost": "/", "component": "vhost-limits", "name": "limits"},
		{"vhost": "/", "component": "federation-upstream", "name": "new", "value": {"uri": "amqp://me:secret@new"}}]`)}
	for range 2 {
		if err := n.look(t.Context(), file, nil); err != nil || strings.Count(warnings, "TWICE") != 1 || strings.Contains(warnings, "secret") {
			t.Errorf("the warnings are %q (%v)", warnings, err)
		}
	}
}

func TestAFederationIsNamedByItsFirstMessageAndAtTheEnd(t *testing.T) {
	t.Parallel()
	var warnings []string
	r := RabbitMQ{Job: &importer.Job{Warn: func(line string) { warnings = append(warnings, line) }}, Vhosts: importer.Pattern{Only: regexp.MustCompile("shop")}}
	r.Management = managementAPI(t, map[string]string{"?": `[{"vhost": "shop", "component": "federation-upstream", "name": "new"},
		{"vhost": "other", "component": "federation-upstream", "name": "far"}]`})
	for _, header := range []string{"x-other", federatedHeader} {
		var b message.TableBuilder
		b.Text(header, "new")
		headers, _ := b.Table()
		p := message.Properties{Flags: message.FlagHeaders, Headers: headers}
		properties, _ := p.AppendTo(nil)
		r.warnOfMessages(&rabbitQueue{name: header}, []importapi.Message{{Properties: properties}})
	}
	r.warnOfLateFederation(t.Context())
	if len(warnings) != 2 || !strings.Contains(warnings[0], federatedHeader) || !strings.Contains(warnings[1], "'new' in vhost 'shop'") {
		t.Errorf("the warnings are %q", warnings)
	}
}

// managementAPI answers by the request's query, and refuses the queries that it has no answer for.
func managementAPI(t *testing.T, answers map[string]string) *url.URL {
	source := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := answers["?"+r.URL.RawQuery]
		if answer == "" {
			w.WriteHeader(http.StatusBadRequest)
		}
		io.WriteString(w, answer)
	}))
	t.Cleanup(source.Close)
	return &url.URL{Scheme: "http", Host: source.Listener.Addr().String()}
}

func TestAQueueMovesOnlyIfTheLimitsHereAreKnownToKeepItsMessages(t *testing.T) {
	t.Parallel()
	const (
		named   = `"policy": "p"`
		ttl     = `"effective_policy_definition": {"message-ttl": 1000, "expires": 400000}`
		none    = `"effective_policy_definition": {}`
		small   = `"arguments": {"x-max-length-bytes": 100}`
		refused = ""
	)
	list := func(fields string) string {
		if fields == refused {
			return ""
		}
		return `[{"vhost": "/", "name": "jobs", ` + fields + `}]`
	}
	for _, c := range []struct {
		name, fresh, plain, here string
		isLeft, expires          bool
		warning                  string
	}{
		{name: "a release before 4.2.5", fresh: named, plain: ttl, here: ttl, expires: true},
		{name: "old statistics", fresh: none, plain: ttl, here: ttl, isLeft: true},
		{name: "no statistics", fresh: named, plain: named, here: none, warning: "the policy 'p'"},
		{name: "no lists and a TTL", here: ttl, isLeft: true, warning: "not all known"},
		{name: "no lists and a length", here: `"arguments": {"x-max-length": 2}`, isLeft: true},
		{name: "no lists and no limit", here: none},
		{name: "only the plain list", plain: ttl, here: ttl, expires: true},
		{name: "bytes that fit", fresh: none, plain: `"messages": 3, "message_bytes": 100`, here: small, warning: "max-length-bytes=100 here"},
		{name: "too many bytes", fresh: none, plain: `"messages": 3, "message_bytes": 101`, here: small, isLeft: true},
		{name: "bytes on both sides", fresh: none, plain: `"messages": 3, "message_bytes": 60`,
			here: small + `, "messages_ready": 1, "message_bytes": 41`, isLeft: true},
		{name: "an old count of bytes", fresh: none, plain: `"messages": 2, "message_bytes": 10`, here: small, isLeft: true},
		{name: "no count of bytes", fresh: none, plain: `"messages": 3`, here: small, isLeft: true},
		{name: "the same limit of bytes", fresh: small, plain: small, here: small},
	} {
		q, warnings := &rabbitQueue{vhost: "/", name: "jobs", left: 3}, ""
		r := RabbitMQ{Job: jobAnswering(list(c.here)), queues: []*rabbitQueue{q}}
		r.Management = managementAPI(t, map[string]string{"?": list(c.plain), policiesQuery: list(c.fresh)})
		r.Warn = func(line string) { warnings += line }
		err := r.foresee(t.Context())
		if err != nil || r.IsLeft(q.object()) != c.isLeft || (q.visitEvery > 0) != c.expires || !strings.Contains(warnings, c.warning) {
			t.Errorf("%s: %q are left, the visits are %v apart, and the warnings are %q (%v)", c.name, r.Left(), q.visitEvery, warnings, err)
		}
	}
}

// serveLengths starts an AMQP server whose queues all have one ready message.
func serveLengths(t *testing.T) (address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	serve := func(conn net.Conn) {
		defer conn.Close()
		io.CopyN(io.Discard, conn, int64(len(wire.Header0091)))
		frames := wire.NewReader(stream.NewReader(conn, frameMax), frameMax)
		conn.Write(new(wire.ConnectionStart).AppendFrame(nil, 0))
		for {
			f, err := frames.Next()
			if err != nil {
				return
			}
			switch id, _, _ := wire.SplitMethod(f.Payload); wire.New(id).(type) {
			case *wire.ConnectionStartOk:
				conn.Write(new(wire.ConnectionTune).AppendFrame(nil, 0))
			case *wire.ConnectionOpen:
				conn.Write(new(wire.ConnectionOpenOk).AppendFrame(nil, 0))
			case *wire.ChannelOpen:
				conn.Write(new(wire.ChannelOpenOk).AppendFrame(nil, f.Channel))
			case *wire.QueueDeclare:
				conn.Write((&wire.QueueDeclareOk{MessageCount: 1}).AppendFrame(nil, f.Channel))
			case *wire.ChannelClose:
				conn.Write(new(wire.ChannelCloseOk).AppendFrame(nil, f.Channel))
			case *wire.ConnectionClose:
				conn.Write(new(wire.ConnectionCloseOk).AppendFrame(nil, 0))
			}
		}
	}
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go serve(conn)
		}
	}()
	return listener.Addr().String()
}

func TestFinishNamesOnceWhatAnUnreadQueueGotBack(t *testing.T) {
	t.Parallel()
	returned := &rabbitQueue{vhost: "/", name: "mqtt-subscription-aqos1", withheld: errOfClient}
	held := &rabbitQueue{vhost: "/", name: "mqtt-subscription-bqos1", withheld: errOfClient}
	r := RabbitMQ{Job: &importer.Job{Finish: true}, AMQP: serveLengths(t), unread: []*rabbitQueue{returned, held}}
	r.defined = map[[2]string]bool{{"/", held.name}: true}
	r.Management = managementAPI(t, map[string]string{
		"?": "[]", countsQuery: `[{"vhost": "/", "name": "mqtt-subscription-bqos1", "messages_unacknowledged": 1}]`,
	})
	err := r.finish(t.Context(), time.Now().Add(-2*countsLag))
	if left := r.Left(); err != nil || len(left) != 2 || !strings.Contains(left[0], "1 messages stay") || !strings.Contains(left[1], "1 unacknowledged") {
		t.Errorf("%q are left (%v)", left, err)
	}
}

func TestABindingWhoseArgumentIsNotUTF8IsNamed(t *testing.T) {
	t.Parallel()
	var warnings []string
	r := RabbitMQ{Job: jobAnswering("{}"), Definitions: true}
	r.DryRun, r.Say, r.Warn = true, func(string) {}, func(line string) { warnings = append(warnings, line) }
	file := definitions{"bindings": json.RawMessage(`[{"vhost": "/", "source": "h", "destination": "text", "arguments": []},
		{"vhost": "/", "source": "h", "destination": "raw", "arguments": {"id": "Not UTF-8, base64 is: /wA="}}]`)}
	if err := r.writeDefinitions(t.Context(), file); err != nil || len(warnings) != 1 || !strings.Contains(warnings[0], "'h' to 'raw'") {
		t.Errorf("the warnings are %q (%v)", warnings, err)
	}
}
