package rabbitmq

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/importer/sidebyside"
	nodefile "github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// overview is the overview from a broker's management API.
type overview struct {
	Product         string `json:"product_name"`
	Cluster         string `json:"cluster_name"`
	Version         string `json:"rabbitmq_version"`
	Node            string
	HasNoStatistics bool   `json:"disable_stats"`
	Totals          totals `json:"object_totals"`
	Listeners       []listener
	Polylog         struct {
		Backends loginBackends `json:"login_backends"`

		AsksAboutCertificates bool   `json:"login_certificates"`
		TimeoutAction         string `json:"consumer_timeout_action"`
	}
}

type listener struct {
	Node, Protocol string
	Port           json.Number
}

const polylog = "Polylog"

// readBy returns the protocols over which the source delivers its messages without loss. RabbitMQ 3
// converts an AMQP 1.0 message when it is published.
func (o *overview) readBy() string {
	major, _, _ := strings.Cut(o.Version, ".")
	if n, _ := strconv.Atoi(major); n >= 4 && o.Product != polylog {
		return ReadByBoth
	}
	return ReadBy091
}

func (o *overview) servesStreamClients() bool {
	for _, l := range o.Listeners {
		if strings.HasPrefix(l.Protocol, "stream") {
			return true
		}
	}
	return false
}

// isServer reports whether an AMQP server with these properties can be a node of the source. A
// source in a container reports its internal port, and Polylog itself may be listening on that port
// of this machine.
func (r *RabbitMQ) isServer(properties message.Table) bool {
	if _, isPolylog := properties.Get("polylog_version"); isPolylog || r.source.Product == polylog {
		return isPolylog && r.source.Product == polylog
	}
	v, _ := properties.Get("cluster_name")
	name, named := v.Text()
	return !named || r.isOwnName(string(name))
}

const (
	definitionsMax     = 256 << 20 // size limit as the source sends them, before -vhosts filters them
	definitionsTimeout = 15 * time.Minute
)

// ask reads from the source's management API, which responds with 500 for a while after it starts.
func (r *RabbitMQ) ask(ctx context.Context, path string, answer any) error {
	return r.Persist(ctx, func() error {
		err := r.askOnce(ctx, path, answer)
		if err != nil && !errtype.Is[*importer.StatusError](err) {
			return importer.Permanent{Err: err}
		}
		return err
	})
}

// sourceClient returns an HTTP client that follows no redirects, so that the password is sent only
// to the source's address.
func sourceClient(t *http.Transport) *http.Client {
	return &http.Client{Transport: t, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

func (r *RabbitMQ) askOnce(ctx context.Context, path string, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, importer.NodeTimeout)
	defer cancel()
	path, query, _ := strings.Cut(path, "?")
	target := r.Management.JoinPath("api", path)
	target.RawQuery = query
	at := target.String()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at, nil)
	if err != nil {
		return err
	}
	req.SetBasicAuth(r.User, r.Password)
	res, err := sourceClient(&http.Transport{TLSClientConfig: r.TLS, DisableKeepAlives: true}).Do(req)
	if err != nil {
		return fmt.Errorf("%w; the URL must be that of RabbitMQ's management API, such as http://HOST:15672", err)
	}
	defer res.Body.Close() // it was only read
	switch {
	case res.StatusCode == http.StatusUnauthorized:
		err := fmt.Errorf("%s refuses the user %q: the password is wrong, or the user lacks the tag administrator", at, r.User)
		return importer.Permanent{Err: &importer.StatusError{Status: res.StatusCode, Err: err}}
	case importapi.IsTransient(res.StatusCode):
		return &importer.StatusError{Status: res.StatusCode, Err: fmt.Errorf("%s answers %s", at, res.Status)}
	case res.StatusCode == http.StatusBadRequest && r.source.HasNoStatistics:
		return fmt.Errorf("%s is unavailable, because the source's statistics are off", at)
	case res.StatusCode != http.StatusOK:
		return fmt.Errorf("%s answers %s; is that RabbitMQ's management API?", at, res.Status)
	case json.NewDecoder(io.LimitReader(res.Body, definitionsMax)).Decode(answer) != nil:
		return fmt.Errorf("the response from %s is not RabbitMQ's, is truncated, or has more than %d MiB", at, definitionsMax>>20)
	}
	return nil
}

// meet checks that the source and the target are the expected brokers, and finds the source's AMQP
// listener. Both have the same default ports, so they are easily mixed up.
func (r *RabbitMQ) meet(ctx context.Context) error {
	var here overview
	var nodesHere, nodesThere []struct {
		Name string
		PID  string `json:"os_pid"`
	}
	if err := r.Get(ctx, "/api/overview", &here); err != nil {
		return err
	}
	if here.Product != polylog {
		return errors.New("the broker at -http is not a Polylog")
	}
	r.listenersHere, r.backendsHere = here.Listeners, here.Polylog.Backends
	r.cancelsHere = here.Polylog.TimeoutAction != "close"
	if err := r.ask(ctx, "overview", &r.source); err != nil {
		return err
	}
	if r.source.Product == polylog {
		if err := cmp.Or(r.Get(ctx, "/api/nodes", &nodesHere), r.ask(ctx, "nodes", &nodesThere)); err != nil {
			return err
		}
		if slices.Equal(nodesHere, nodesThere) {
			return errors.New("the URL and -http name the same broker")
		}
	}
	r.ReadBy = cmp.Or(r.ReadBy, r.source.readBy())
	if r.AMQP != "" {
		return nil
	}
	var err error
	if r.AMQP, err = r.source.listener(r.Management.Hostname(), r.AMQPTLS != nil); err != nil {
		if r.source.HasNoStatistics {
			err = fmt.Errorf("%w, because its statistics are off", err)
		}
		return fmt.Errorf("the source %w; give its address with -amqp", err)
	}
	return nil
}

// listener returns the AMQP address of the node that sent the overview from this host.
func (o *overview) listener(host string, isSecure bool) (string, error) {
	protocol := "amqp"
	if isSecure {
		protocol = "amqp/ssl"
	}
	for _, l := range o.Listeners {
		if l.Protocol == protocol && l.Node == o.Node {
			return net.JoinHostPort(host, l.Port.String()), nil
		}
	}
	return "", fmt.Errorf("names no listener for %s", protocol)
}

// definitions is a definitions file. Its entries stay as the source wrote them.
type definitions map[string]json.RawMessage

// entry holds the fields of the definitions' entries that the import reads.
type entry struct {
	Name, Vhost, User string
	Component         string
	AutoDelete        bool `json:"auto_delete"`
	Arguments         json.RawMessage

	Source, Destination string
	DestinationType     string `json:"destination_type"`
	RoutingKey          string `json:"routing_key"`
}

func (d definitions) entries(section string) (all []entry) {
	_ = json.Unmarshal(d[section], &all) // an absent section has no entries
	return all
}

// filter keeps the entries of a section that keep accepts. It ignores a section that is not a list.
func (d definitions) filter(section string, keep func(entry) bool) {
	var list []json.RawMessage
	if json.Unmarshal(d[section], &list) != nil || len(list) == 0 {
		return
	}
	d[section], _ = json.Marshal(slices.DeleteFunc(list, func(raw json.RawMessage) bool { // the entries are valid JSON
		var e entry
		return json.Unmarshal(raw, &e) == nil && !keep(e) // the node reports a malformed entry
	}))
}

// deletionMarks lists the parameters that RabbitMQ 4 stores while it deletes an exchange.
const deletionMarks = "exchange-delete-in-progress"

// fetchDefinitions returns the definitions of the selected vhosts, without the importer's own
// objects for -both.
func (r *RabbitMQ) fetchDefinitions(ctx context.Context) (file definitions, err error) {
	if file, err = r.exportDefinitions(ctx); err != nil {
		return nil, err
	}
	if r.source.Product != polylog {
		r.restoreVoids(file)
		r.keepClassicTypes(file)
		r.screenAccess(file)
	}
	if r.Both {
		r.inventory = inventoryOf(file)
	}
	file.filter("parameters", func(e entry) bool { return e.Component != deletionMarks })
	file.filterVhosts(r.Vhosts.Matches)
	for _, section := range []string{"queues", "exchanges", "bindings"} {
		file.filter(section, func(e entry) bool {
			return !slices.ContainsFunc([]string{e.Name, e.Source, e.Destination}, sidebyside.IsOwn)
		})
	}
	return file, nil
}

// filterVhosts keeps the entries of the vhosts that keep accepts, and those that have no vhost.
func (d definitions) filterVhosts(keep func(name string) bool) {
	for section := range d {
		d.filter(section, func(e entry) bool {
			if section == "vhosts" {
				e.Vhost = e.Name
			}
			return e.Vhost == "" || keep(e.Vhost)
		})
	}
}

// screenAccess removes the users and permissions that the node would skip. Otherwise they would
// count as differences between the two sides for the whole migration.
func (r *RabbitMQ) screenAccess(file definitions) {
	isChanged := false
	screen := nodefile.Screen{Warn: func(format string, args ...any) { isChanged = true; r.WarnOnce(format, args...) }}
	for _, section := range []string{"users", "permissions", "topic_permissions"} {
		var entries []map[string]any
		d := json.NewDecoder(bytes.NewReader(file[section]))
		d.UseNumber()
		if d.Decode(&entries) != nil {
			continue
		}
		entries = slices.DeleteFunc(entries, func(e map[string]any) bool {
			vhost, hasVhost := e["vhost"].(string)
			return (!hasVhost || r.Vhosts.Matches(vhost)) && !screen.Keep(section, e)
		})
		if isChanged {
			file[section], _ = json.Marshal(entries) // the values were decoded from JSON
		}
	}
}

// isOfClient reports whether a queue belongs to a connection or an MQTT session.
func isOfClient(name string) bool {
	return strings.HasPrefix(name, "amq.") || strings.HasPrefix(name, "mqtt-subscription-")
}

func queueOf(e entry) *rabbitQueue {
	var arguments struct {
		Type          string `json:"x-queue-type"`
		DeliveryLimit any    `json:"x-delivery-limit"`
	}
	_ = json.Unmarshal(e.Arguments, &arguments) // RabbitMQ may write an empty table as []
	q := &rabbitQueue{
		vhost: e.Vhost, name: e.Name, isStream: arguments.Type == "stream", isQuorum: arguments.Type == "quorum",
		deliveryLimit: deliveryLimitOf(arguments.DeliveryLimit), woken: make(chan struct{}, 1),
	}
	if isOfClient(e.Name) {
		q.withheld = errOfClient
	} else if e.AutoDelete {
		q.withheld = errAutoDelete
	}
	return q
}

func sortQueues(queues []*rabbitQueue) {
	slices.SortFunc(queues, func(a, b *rabbitQueue) int { return cmp.Or(cmp.Compare(a.vhost, b.vhost), cmp.Compare(a.name, b.name)) })
}

// readDefinitions is like fetchDefinitions, and also finds the selected queues.
func (r *RabbitMQ) readDefinitions(ctx context.Context) (definitions, error) {
	file, err := r.fetchDefinitions(ctx)
	if err == nil {
		err = r.checkTotals(ctx)
	}
	if err != nil {
		return nil, err
	}
	r.defined = map[[2]string]bool{}
	for _, e := range file.entries("queues") {
		r.defined[[2]string{e.Vhost, e.Name}] = true
		switch q := queueOf(e); {
		case !r.Queues.Matches(e.Name), r.Both && !q.isStream:
		case q.withheld == nil:
			r.queues = append(r.queues, q)
		default:
			if q.withheld == errAutoDelete {
				r.WarnOnce("the messages of %v stay at the source: %v", q, errAutoDelete)
			}
			r.unread = append(r.unread, q)
		}
	}
	r.lowerLimits(file)
	r.warnOfPriorities(file)
	sortQueues(r.queues)
	// All queues of a joined source may have expired, and its migration must still be able to finish.
	if len(r.queues) == 0 && !r.Both && !r.wasJoined && (r.Follow || r.Queues.Only != nil || r.Vhosts.Only != nil) {
		return nil, errors.New("the source has no queue that matches")
	}
	return file, nil
}

func (r *RabbitMQ) writeDefinitions(ctx context.Context, file definitions) error {
	if !r.Definitions {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, definitionsTimeout)
	defer cancel()
	var caller struct{ Name string }
	if err := r.Get(ctx, "/api/whoami", &caller); err != nil {
		return err
	}
	if err := r.warnOfRemoved(ctx, file, caller.Name); err != nil {
		return err
	}
	file, err := r.withoutMigrated(ctx, file)
	if err != nil {
		return err
	}
	if err := r.warnOfLogins(ctx, file); err != nil {
		return err
	}
	if err := r.keepClusterName(ctx, file); err != nil {
		return err
	}
	r.warnOfHandOvers(file)
	r.dropUnchosen(file)
	r.warnOfBinaryArguments(file)
	r.withoutCaller(file, caller.Name)
	body, err := json.Marshal(file)
	if err != nil {
		return err
	}
	counts := file.counts()
	if err := r.postDefinitions(ctx, body, true); err != nil || r.DryRun {
		r.Sayf("definitions to import: %s", counts)
		return err
	}
	if r.Both {
		if err := r.access.withoutOld(ctx, file); err != nil {
			return err
		}
		body, _ = json.Marshal(file) // the file was just encoded successfully
	}
	if err = r.createVhosts(ctx, file.vhostNames()); err == nil {
		err = r.postDefinitions(ctx, body, false)
	}
	if err == nil {
		r.Sayf("definitions imported: %s", counts)
	}
	return err
}

// withoutCaller omits the source's user that has the caller's name, because importing it could lock
// the importer out halfway.
func (r *RabbitMQ) withoutCaller(file definitions, caller string) {
	for _, section := range []string{"users", "permissions", "topic_permissions"} {
		file.filter(section, func(e entry) bool {
			if cmp.Or(e.User, e.Name) != caller {
				return true
			}
			r.WarnOnce("the user %q runs this import, and keeps the password and the permissions that it has here", caller)
			return false
		})
	}
}

func (d definitions) vhostNames() (names []string) {
	for _, e := range d.entries("vhosts") {
		names = append(names, e.Name)
	}
	return names
}

// createVhosts creates the missing vhosts one by one, because their creator then gets all
// permissions in them, which importing the messages needs.
func (r *RabbitMQ) createVhosts(ctx context.Context, names []string) error {
	for _, name := range names {
		if path := vhostPath(name); importer.HasStatus(r.Get(ctx, path, new(struct{})), http.StatusNotFound) {
			if _, err := r.Call(ctx, http.MethodPut, path, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// restoreVoids repairs the bindings that match on a header without a value.
func (r *RabbitMQ) restoreVoids(file definitions) {
	var bindings []map[string]json.RawMessage
	if all := file["bindings"]; bytes.Equal(all, sidebyside.RestoreVoids(all)) || json.Unmarshal(all, &bindings) != nil {
		return
	}
	identities := file.identities("bindings")
	for i, b := range bindings {
		if exact := sidebyside.RestoreVoids(b["arguments"]); !bytes.Equal(exact, b["arguments"]) && i < len(identities) {
			b["arguments"] = exact
			if r.Vhosts.Matches(identities[i].Vhost) && !r.Both { // the bridge distinguishes these itself
				r.WarnOnce(`the binding of %v has the argument "undefined", and is copied as a test for the header's presence; `+
					"the source's API shows both alike", identities[i])
			}
		}
	}
	file["bindings"], _ = json.Marshal(bindings) // the entries are valid JSON
}

// warnOfBinaryArguments warns about the bindings whose arguments the source's API has altered.
func (r *RabbitMQ) warnOfBinaryArguments(file definitions) {
	var bindings []struct {
		identity
		Arguments json.RawMessage
	}
	_ = json.Unmarshal(file["bindings"], &bindings) // an absent section has no entries
	for _, b := range bindings {
		if bytes.Contains(b.Arguments, []byte(`"`+importapi.NotUTF8)) && !r.Both { // the bridge creates bindings over AMQP
			r.WarnOnce("the binding of %v has an argument that is not UTF-8, which the source's API has replaced by a text; "+
				"it does NOT match the same messages here until a client binds it again", b.identity)
		}
	}
}

func (r *RabbitMQ) postDefinitions(ctx context.Context, body []byte, dryRun bool) error {
	text, err := r.Call(ctx, http.MethodPost, fmt.Sprintf("/api/definitions?leave=any&links=paused&dry_run=%t", dryRun), body)
	if err != nil {
		return fmt.Errorf("importing the definitions: %w", err)
	}
	var answer importapi.Loaded
	if len(text) > 0 {
		err = json.Unmarshal(text, &answer)
	}
	r.WarnAll(answer.Warnings)
	objects := map[string]string{} // the node reports a stream's definition as a queue
	for _, q := range r.queues {
		objects[importapi.Object("queue", q.name, q.vhost)] = q.object()
	}
	for _, left := range answer.Left {
		r.Leave(cmp.Or(objects[left.Object], left.Object), errors.New(left.Reason))
	}
	return err
}

func (d definitions) counts() string {
	var counts []string
	for _, section := range []string{"vhosts", "users", "policies", "exchanges", "queues", "bindings"} {
		var list []json.RawMessage
		_ = json.Unmarshal(d[section], &list) // an absent section has no entries
		counts = append(counts, fmt.Sprintf("%s %d", section, len(list)))
	}
	return strings.Join(counts, ", ")
}
