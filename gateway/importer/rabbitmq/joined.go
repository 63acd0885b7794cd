package rabbitmq

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/importer/sidebyside"
	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// Joining holds the options that -both needs in addition to the one-way import's
// (docs/internals/side-by-side.md).
type Joining struct {
	Both bool
	// Here and There pin the consumers of the matching queues to Polylog and to the source. They may
	// be nil.
	Here, There *regexp.Regexp
	Node        NodeAMQP

	bridge    *sidebyside.Bridge
	joins     *joins
	access    *accessFollower
	inventory inventory // as of the last definitions that were fetched

	wasJoined bool     // this run finishes a migration that used -both
	migrated  []string // see findMigrated
}

// NodeAMQP describes how the importer connects to the node over AMQP.
type NodeAMQP struct {
	Host           string      // the host of the node's API
	Address        string      // HOST:PORT; if empty, the listener that the node's API reports
	TLS            *tls.Config // may be nil
	User, Password string
}

// joins holds the vhosts that the importer keeps in sync. The goroutine that reads the source's
// definitions adds to it.
type joins struct {
	names   []string
	checked map[string]time.Time // includes the vhosts that cannot be joined
	running sync.WaitGroup

	mu     sync.Mutex
	active int
	stop   context.CancelCauseFunc
}

// recheckTime is how often a vhost that cannot be joined is tried again.
const recheckTime = 10 * time.Second

var errNoVhost = errors.New("no vhost can be joined")

// runBoth runs -both. Package sidebyside handles the queues, exchanges and bindings. The users,
// policies and streams are copied as in the one-way import.
func (r *RabbitMQ) runBoth(ctx context.Context) (importer.Summary, error) {
	file, err := r.readDefinitions(ctx)
	if err != nil {
		return nil, err
	}
	if len(file.entries("vhosts")) == 0 {
		return nil, errors.New("the source has no vhost that matches")
	}
	r.newBridge(r.channelsAllowed(file))
	if err := cmp.Or(r.findNodeListener(ctx), r.readTags(ctx)); err != nil {
		return nil, err
	}
	r.warnOfImpersonator()
	r.joins = &joins{checked: map[string]time.Time{}}
	plan, err := r.checkVhosts(ctx, file)
	if err != nil {
		return nil, err
	}
	if len(r.joins.names) == 0 && !r.DryRun {
		return nil, errNoVhost
	}
	stopServing, err := r.ServeMetrics(r.bridge.Handler())
	if err != nil {
		return nil, err
	}
	defer stopServing()
	r.queues = slices.DeleteFunc(r.queues, func(q *rabbitQueue) bool { return !slices.Contains(r.joins.names, q.vhost) })
	// The streams of a vhost that is joined later then count as new.
	maps.DeleteFunc(r.defined, func(key [2]string, _ bool) bool { return !slices.Contains(r.joins.names, key[0]) })
	if err := r.readLengths(ctx, r.queues, r.leaveQueue); err != nil {
		return nil, err
	}
	others, err := r.recallMigrated(ctx)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(others, func(vhost string, _ *sidebyside.Memory) bool { return r.Vhosts.Matches(vhost) })
	r.access = &accessFollower{RabbitMQ: r, others: others}
	if err := r.access.catchUp(ctx, file); err != nil {
		return nil, err
	}
	k := new(keeper)           // no stream expires
	sources := file.upstream() // writeDefinitions drops some bindings
	if err := r.writeDefinitions(ctx, file); err != nil {
		return nil, err
	}
	err = r.prepare(ctx, k)
	r.warnOfStreams(sources)
	if err != nil || r.DryRun {
		return plan, err
	}
	ctx, r.joins.stop = context.WithCancelCause(ctx)
	r.join(ctx, r.joins.names)
	r.shared = amqpclient.NewPool(r.dialer(), 0, sharedBytes)
	r.joins.stop(r.transferAll(ctx, file, k, r.access.follow))
	r.joins.running.Wait()
	for _, vhost := range r.joins.names {
		for object, reason := range r.bridge.Conflicts(vhost) {
			r.LeaveQuietly(object, errors.New(reason))
		}
	}
	return r.crossings(), context.Cause(ctx)
}

// join keeps the vhosts joined until ctx ends. The importer exits when no vhost is left.
func (r *RabbitMQ) join(ctx context.Context, names []string) {
	j := r.joins
	j.mu.Lock()
	defer j.mu.Unlock()
	j.active += len(names)
	for _, name := range names {
		j.running.Go(func() {
			if err := r.bridge.Run(ctx, name); err != nil {
				r.Leave(vhostObject(name), err)
			}
			j.mu.Lock()
			defer j.mu.Unlock()
			if j.active--; j.active == 0 {
				j.stop(errNoVhost)
			}
		})
	}
}

func vhostObject(name string) string { return fmt.Sprintf("vhost '%.255s'", name) }

// checkVhosts adds the new vhosts that can be joined to r.joins, and warns about what will differ.
func (r *RabbitMQ) checkVhosts(ctx context.Context, file definitions) (importer.Summary, error) {
	plan := importer.Summary{{"VHOST", "QUEUES", "WOULD BE"}}
	var all sidebyside.Findings
	isFirst := len(r.joins.checked) == 0
	for _, v := range file.entries("vhosts") {
		if slices.Contains(r.joins.names, v.Name) || time.Since(r.joins.checked[v.Name]) < recheckTime {
			continue
		}
		f, err := r.bridge.Check(ctx, v.Name, r.Definitions)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", vhostObject(v.Name), err)
		}
		r.joins.checked[v.Name] = time.Now()
		r.TryAgain(func(object string) bool { return object == vhostObject(v.Name) })
		if f.Blocker != nil {
			r.Leave(vhostObject(v.Name), f.Blocker)
			plan = append(plan, []any{v.Name, "?", importer.LeftState})
			continue
		}
		for object, reason := range f.Conflicts {
			if r.DryRun { // otherwise the first poll warns, and the last poll decides what is skipped
				r.Leave(object, errors.New(reason))
			}
		}
		r.joins.names, plan = append(r.joins.names, v.Name), append(plan, []any{v.Name, int64(f.Queues), "joined"})
		for _, shovel := range r.inventory.shovels[v.Name] {
			r.WarnOnce("%s", shovel.Problem())
		}
		for _, user := range f.Users {
			r.WarnOnce("a message that is forwarded to the source shows the exchange polylog.to.QUEUE~EXCHANGE; if a worker publishes to the exchange "+
				"of its delivery, as retries do, add that to the write permission of the user %s", user)
		}
		r.warnOfRelayLimits(file, v.Name, f.Relays)
		all.Topics, all.ExcludedTopics = append(all.Topics, f.Topics...), append(all.ExcludedTopics, f.ExcludedTopics...)
		all.CutOver = append(all.CutOver, f.CutOver...)
		all.Sessions = append(all.Sessions, f.Sessions...)
		all.Unchosen, all.Hashing = append(all.Unchosen, f.Unchosen...), append(all.Hashing, f.Hashing...)
		all.AutoDelete, all.Expiring = append(all.AutoDelete, f.AutoDelete...), append(all.Expiring, f.Expiring...)
	}
	warn := func(names []string, text string) {
		if len(names) > 0 {
			r.WarnOnce("%s: %s", text, importer.SomeOf(names))
		}
	}
	warn(all.Sessions, "MQTT sessions at the source get NOTHING that is published here")
	warn(all.Topics, sidebyside.RelayWarning)
	warn(all.ExcludedTopics, "these bound topics get NOTHING that is published at the source, because -queues or -except-queues excludes them")
	warn(all.CutOver, sidebyside.CutoverProblem)
	warn(all.Unchosen, unchosenWarning)
	warn(all.Hashing, "consistent hashing sends a key to another queue on each side, so move the publishers of these exchanges together")
	warn(all.Expiring, "if no importer runs for the duration of a queue's x-expires, the broker on which no client uses that queue LOSES its messages")
	if r.bridge.There.NewHolder == nil {
		warn(all.AutoDelete, "the importer cannot keep auto-delete queues alive at RabbitMQ 3, so these can LOSE messages while their consumers move")
		var quorum []string
		for _, e := range file.entries("queues") {
			if queueOf(e).isQuorum && bytes.Contains(e.Arguments, []byte(`"x-expires"`)) && isFirst {
				quorum = append(quorum, identity{Vhost: e.Vhost, Name: e.Name}.String())
			}
		}
		warn(quorum, "RabbitMQ 3 cannot renew quorum queues, so these can expire there with their messages while Polylog is unreachable")
	}
	return plan, nil
}

func (r *RabbitMQ) warnOfImpersonator() {
	if !r.bridge.Impersonates.Load() {
		r.WarnOnce("the user %q lacks the tag impersonator at the source, so a message with another user's user-id cannot be forwarded to it, "+
			"and holds up its queue", r.User)
	}
}

// readTags lets the bridge use the tag impersonator, once the source's user has it.
func (r *RabbitMQ) readTags(ctx context.Context) error {
	if r.bridge.Impersonates.Load() {
		return nil
	}
	var caller struct{ Tags json.RawMessage } // a list, or in RabbitMQ 3.8 a string
	if err := r.ask(ctx, "whoami", &caller); err != nil {
		return err
	}
	r.bridge.Impersonates.Store(bytes.Contains(caller.Tags, []byte("impersonator")))
	return nil
}

func (r *RabbitMQ) newBridge(channels int) {
	matcher := func(re *regexp.Regexp) func(string) bool {
		return func(name string) bool { return re != nil && re.MatchString(name) }
	}
	node := r.nodeDialer()
	o := sidebyside.Options{
		Here:   sidebyside.Broker{Call: r.Call, Dialer: node, NewHolder: holders(node)},
		There:  sidebyside.Broker{Call: r.sourceCaller(), Dialer: r.dialer(), Cluster: r.cluster},
		Source: r.Management.Host, Cluster: r.source.Cluster, MQTT: r.mqttAddresses(),
		Channels: max(channels, 1), IsChosen: r.Queues.Matches, IsHere: matcher(r.Here), IsThere: matcher(r.There),
		HidesVoids: r.source.Product != polylog, Say: r.Say, Warn: r.Warn, Crossed: &r.Done, IsTenant: r.isTenant,
	}
	if r.source.Product == polylog || r.source.readBy() == ReadByBoth {
		o.There.NewHolder = holders(o.There.Dialer)
	}
	if r.addresses != nil {
		o.IsOwnAddress = r.addresses.has
	}
	o.Identify = func(ctx context.Context) (string, error) {
		if r.hidesParameters { // the cluster's name is not usable, because it can differ by node
			return sidebyside.Unidentified, nil
		}
		return identify(ctx, o.There)
	}
	r.bridge = sidebyside.New(o)
}

func (r *RabbitMQ) nodeDialer() amqpclient.Dialer {
	return amqpclient.Dialer{
		Name: connectionName, User: r.Node.User, Password: r.Node.Password,
		Connect: func(ctx context.Context) (net.Conn, error) { return importer.Dial(ctx, r.Node.Address, r.Node.TLS) },
		Check: func(server message.Table) error {
			if _, isPolylog := server.Get("polylog_version"); !isPolylog {
				return fmt.Errorf("the broker at %s is not a Polylog", r.Node.Address)
			}
			return nil
		},
	}
}

func holders(d amqpclient.Dialer) func(vhost string) sidebyside.Holder {
	return func(vhost string) sidebyside.Holder {
		return &holder{dial: func(ctx context.Context) (*amqp10Conn, error) { return dial10(ctx, d, vhost) }}
	}
}

// identify returns the id that RabbitMQ generates at its first start, or else the cluster's name.
func identify(ctx context.Context, source sidebyside.Broker) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	var id struct{ Name, Value string }
	text, err := source.Call(ctx, http.MethodGet, "/api/global-parameters/internal_cluster_id", nil)
	if importer.HasStatus(err, http.StatusNotFound) {
		text, err = source.Call(ctx, http.MethodGet, "/api/cluster-name", nil)
	}
	if err == nil {
		err = json.Unmarshal(text, &id)
	}
	return cmp.Or(id.Value, id.Name), err
}

// sourceCaller returns a function that calls the source's API over connections that stay open.
func (r *RabbitMQ) sourceCaller() func(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	client := sourceClient(&http.Transport{TLSClientConfig: r.TLS, MaxIdleConnsPerHost: 32, IdleConnTimeout: 4 * time.Second, DisableCompression: true})
	return func(ctx context.Context, method, path string, body []byte) ([]byte, error) {
		req, err := http.NewRequestWithContext(ctx, method, r.Management.String()+path, bytes.NewReader(body))
		if err != nil {
			return nil, err
		}
		req.SetBasicAuth(r.User, r.Password)
		req.Header.Set("Content-Type", "application/json")
		res, err := client.Do(req)
		if err != nil {
			return nil, err
		}
		defer res.Body.Close() // it was only read
		text, err := io.ReadAll(http.MaxBytesReader(nil, res.Body, definitionsMax))
		if res.StatusCode/100 == 2 {
			return text, err
		}
		var refusal struct{ Reason string }
		_ = json.Unmarshal(text, &refusal) // the status is enough
		return nil, &importer.StatusError{Status: res.StatusCode, Err: fmt.Errorf("the source answers %s", strings.TrimSpace(fmt.Sprintf("%s %.500s", res.Status, refusal.Reason)))}
	}
}

func (r *RabbitMQ) findNodeListener(ctx context.Context) (err error) {
	if r.Node.Address != "" {
		return nil
	}
	var node overview
	if err := r.Get(ctx, "/api/overview", &node); err != nil {
		return err
	}
	if r.Node.Address, err = node.listener(r.Node.Host, r.Node.TLS != nil); err != nil {
		return fmt.Errorf("the node %w; give its address with -amqp-here", err)
	}
	return nil
}

// crossings lists the queues whose messages have been forwarded.
func (r *RabbitMQ) crossings() importer.Summary {
	rows := importer.Summary{{"VHOST", "QUEUE", "CROSSED HERE", "CROSSED THERE", "WAITING"}}
	for _, vhost := range r.joins.names {
		for _, row := range r.bridge.Rows(vhost) {
			if row.Kind != "stream" && row.CrossedHere+row.CrossedThere+row.Waiting > 0 {
				rows = append(rows, []any{vhost, row.Name, row.CrossedHere, row.CrossedThere, row.Waiting})
			}
		}
	}
	return rows
}
