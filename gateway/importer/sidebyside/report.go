package sidebyside

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/tick"
)

// clientsEvery is how often the source's clients are listed. The source does not update its
// statistics more often.
const clientsEvery = 5 * time.Second

// desertedAfter is how long the source must list no client before it counts as having none. A
// publisher may connect only occasionally.
const desertedAfter = time.Minute

// temporaryRow is the name of the row that represents all proxy queues.
const temporaryRow = "*"

// farewellTime is the timeout for a session's last report.
const farewellTime = 2 * time.Second

// report sends the migration's status to the node until the session ends. It stops reporting while
// polls keep failing, so that the node raises a problem. Its last report withholds all verdicts.
func (s *session) report(sourceID string) {
	var last importapi.Report
	var clients []importapi.Client
	var sent, listed, warned time.Time
	visited := time.Now() // when the source may last have had a client
	addresses := newAgreed(s.sides[here], sourceID)
	post := func(ctx context.Context, r importapi.Report, read time.Time) error {
		r.ReadMillis = time.Since(read).Milliseconds() + 1
		return s.sides[here].ask(ctx, http.MethodPost, s.sides[here].importPath("report"), r, nil)
	}
	for wait := lookEvery; tick.Sleep(s.ctx, wait) == nil; {
		if began := time.Now(); began.After(listed) {
			now, err := s.clients(s.ctx)
			if err == nil { // a failure does not mean that the clients have left
				clients = now
			}
			s.mu.Lock()
			s.noteUsers(clients, began)
			s.noteDottedFilters()
			s.deserted = time.Time{}
			if err != nil || len(now) > 0 {
				visited = began
			} else if began.Sub(visited) >= desertedAfter {
				s.deserted = began
			}
			s.mu.Unlock()
			s.listConsumers()
			_ = s.stopBridges(addresses) // the scans report a broker that is down
			listed = time.Now().Add(max(clientsEvery, 10*time.Since(began)))
		}
		s.mu.Lock()
		isCurrent, read := s.state == joined && time.Since(s.looked) < blindMax, s.oldestReading()
		r := importapi.Report{Kind: importapi.KindRabbitMQ, Source: s.Source, SourceID: sourceID, LookMillis: s.idleLook.Round(lookEvery).Milliseconds()}
		r.HasInventory, r.Omitted = true, slices.Concat(s.omitted, s.compared.Omitted)
		s.mu.Unlock()
		if !isCurrent || sent.IsZero() && s.recall(s.ctx) != nil {
			continue
		}
		r.Rows, r.Clients = s.rows(), clients
		r.Exchanges = s.exchangeRows(r.Rows)
		r.Cut()
		if reflect.DeepEqual(r, last) && time.Since(sent) < importapi.ReportEvery/2 {
			continue
		}
		wait = 2*time.Second + time.Duration(len(r.Rows))*time.Millisecond/2
		if err := post(s.ctx, r, read); err == nil {
			last, sent = r, time.Now()
			s.mu.Lock()
			s.reported = sent
			s.mu.Unlock()
		} else if isRefusal(err) && time.Since(warned) > warnEvery {
			warned = time.Now()
			s.Warn("the node refuses the migration's report: " + err.Error())
		}
	}
	if time.Since(sent) < importapi.VerdictLife {
		last.Withhold(areApart)
		ctx, cancel := context.WithTimeout(s.grace, farewellTime)
		defer cancel()
		_ = post(ctx, last, sent) // if this fails, the node withholds the verdicts once they are stale
	}
}

type connection struct {
	User, Name, Vhost, Protocol string
	Host                        any `json:"peer_host"` // a direct connection has no host
	Properties                  any `json:"client_properties"`

	Mechanism any `json:"auth_mechanism"`
	Subject   any `json:"peer_cert_subject"`
}

// isByCertificate reports whether a client has logged in without a password. RabbitMQ lists no
// mechanism for MQTT and STOMP, so a certificate that names the user counts there.
func (c *connection) isByCertificate() bool {
	if mechanism, _ := c.Mechanism.(string); mechanism != "" && mechanism != "none" {
		return mechanism == "EXTERNAL"
	}
	subject, _ := c.Subject.(string)
	return subject != "" && (subject == c.User || strings.Contains(","+strings.ReplaceAll(subject, `\`, "")+",", ",CN="+c.User+","))
}

// clients returns the source's connections, excluding the importer's own.
func (v *vhost) clients(ctx context.Context) ([]importapi.Client, error) {
	var connections []connection
	source := v.sides[there]
	path := source.path("vhosts", "connections")
	if v.lacksStatistics() { // without statistics, a vhost's list of connections is always empty
		path = "/api/connections"
	}
	if err := source.get(ctx, path, &connections); err != nil {
		return nil, err
	}
	counts := map[importapi.Client]int{}
	for _, c := range connections {
		properties, _ := c.Properties.(map[string]any)
		name, _ := properties["connection_name"].(string)
		product, _ := properties["product"].(string)
		if strings.Contains(c.Protocol, "STOMP") { // such a client cannot give itself a name
			product = c.Protocol
		}
		host, _ := c.Host.(string)
		if v.lacksStatistics() {
			from, _, _ := strings.Cut(c.Name, " -> ")
			if c.Vhost != v.name || v.IsOwnAddress(from) {
				continue
			}
			host, _, _ = net.SplitHostPort(from) // a direct connection has no host
		}
		if name != source.Dialer.Name {
			counts[importapi.Client{Name: cut(cmp.Or(name, product)), User: cut(c.User), Host: host, ByCertificate: c.isByCertificate()}]++
		}
	}
	var clients []importapi.Client
	for c, n := range counts {
		c.Connections = n
		clients = append(clients, c)
	}
	slices.SortFunc(clients, func(a, b importapi.Client) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Host, b.Host), cmp.Compare(a.Name, b.Name))
	})
	return clients, nil
}

func cut(text string) string { return text[:min(len(text), nameMax)] }

// rows returns the report's rows: failing queues first, then queues with consumers or messages,
// then the rest.
func (v *vhost) rows() (rows []importapi.Row) {
	v.mu.Lock()
	conflicts := map[string]string{}
	maps.Copy(conflicts, v.conflicts)
	for name, q := range v.queues {
		object := importapi.Object("queue", name, v.name)
		row := q.row("queue", name)
		row.ConsumersHere, row.ConsumersThere, row.Flow = q.counts[here].consumers, q.counts[there].consumers, q.flow.to()
		row.Trouble = cmp.Or(q.trouble, conflicts[object])
		if q.flow.isOn {
			row.Waiting = q.counts[q.flow.from].ready
		}
		row.Verdict, row.Reason = v.judge(q)
		if row.IsClear() {
			row.Reason = strings.TrimPrefix(strings.Join(append([]string{row.Reason}, v.caveats(q)...), "; "), "; ")
		}
		q.warnOfRepeats(&row)
		v.judgePinned(q, &row)
		if at := q.traffic.published; !at.IsZero() {
			row.PublishedMillis = at.UnixMilli()
		}
		row.Lost = q.lost
		delete(conflicts, object)
		if conflict := q.judgeReaders(&row); conflict != "" {
			conflicts[object] = conflict
		}
		rows = append(rows, row)
	}
	rows = slices.Concat(rows, v.streamRows(), v.relayRows(), v.departedRows(), v.shovelRows())
	v.blockMigrations(rows)
	for _, d := range v.compared.Differences {
		if d.Reason != "" {
			conflicts[d.Object] = d.Reason
		}
	}
	for _, exchange := range v.misbound { // a private queue has no row, and -only can name its exchange
		conflicts[exchange] = proxyQueueReason
	}
	doubt := v.doubt()
	v.mu.Unlock()
	for i := range rows {
		row := &rows[i]
		if doubt != "" {
			row.Withhold(doubt)
		}
		for _, loss := range row.Lost { // the status and the web UI show Trouble
			row.Trouble = strings.TrimPrefix(row.Trouble+"; "+loss.What, "; ")
		}
	}
	for object, reason := range conflicts {
		rows = append(rows, importapi.Row{Kind: "conflict", Name: object, Trouble: reason, Verdict: importapi.MustWait, Reason: reason})
	}
	if row := v.temporary.row("temporary", temporaryRow); row.CrossedHere+row.CrossedThere > 0 {
		rows = append(rows, row)
	}
	rank := func(r importapi.Row) int {
		// This order ensures that no waiting row is truncated in favour of a clear one.
		return slices.Index([]bool{len(rows) > importapi.RowsMax && !r.IsClear(), r.Trouble != "",
			r.Waiting+r.CrossedHere+r.CrossedThere > 0, r.ConsumersHere+r.ConsumersThere > 0 || r.IsBypassed, true}, true)
	}
	slices.SortFunc(rows, func(a, b importapi.Row) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(a.Name, b.Name)) })
	return rows
}

func (t *tally) row(kind, name string) importapi.Row {
	return importapi.Row{Kind: kind, Name: name, CrossedHere: t.crossed[here].Load(), CrossedThere: t.crossed[there].Load()}
}

// Rows returns a vhost's status as of its last poll.
func (b *Bridge) Rows(vhost string) []importapi.Row { return b.vhost(vhost).rows() }

// HasReported reports whether this importer joins a vhost, and the node has a current report of it.
func (b *Bridge) HasReported(name string) bool {
	b.mu.Lock()
	v := b.vhosts[name]
	b.mu.Unlock()
	if v == nil {
		return false
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.state == joined && time.Since(v.reported) < importapi.VerdictLife
}

// Conflicts returns the objects that differed in a vhost at its last poll, with the reasons.
func (b *Bridge) Conflicts(vhost string) map[string]string {
	v := b.vhost(vhost)
	v.mu.Lock()
	defer v.mu.Unlock()
	return maps.Clone(v.conflicts)
}
