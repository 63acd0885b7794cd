// Package management serves RabbitMQ's management API below /api/ (docs/management.md).
//
// Any node answers for the whole cluster. Users, topology and depths come from the log, after the
// node has caught up. The figures of nodes stay out of the log, so the node asks the others.
//
// Start with routes.go: each row names the tag and the rights that its route needs, and this file
// checks them before the route runs. A field whose value the broker does not know is left out.
package management

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/session"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Prefix begins the paths of the API.
const Prefix = "/api/"

// WarningHeader is set in the answer to a call that has an effect beyond what it asked for.
const WarningHeader = "Polylog-Warning"

// KafkaClosed tells of the end of kafka.anonymous=auto.
const KafkaClosed = "Kafka clients on other machines must log in, because users or grants were stored; kafka.anonymous=all admits them without"

// longTimeout is how long a route may take whose work follows the size of a vhost or a file.
const longTimeout = 15 * time.Minute

// Options are what the API works on.
type Options struct {
	Logins   access.Logins
	Topics   *topic.Catalog
	Router   *exchange.Router
	Queues   *queue.View
	Groups   *group.Coordinator
	Sessions *session.View
	Defaults topic.Defaults
	Cluster  Cluster
	// IsKafkaOpen reports whether Kafka clients on other machines need no login. It may be nil.
	IsKafkaOpen func() bool

	Version    string // of the broker
	MessageMax int    // bounds the bytes of a published body
	Now        func() time.Time
	Logger     *logging.Logger
}

// API answers requests. Its methods may be called from any goroutine.
type API struct {
	Options
	table   *access.Table
	store   *logstore.Store
	log     logging.Printer
	samples samples
	bulky   chan struct{} // has a place for the one request that may decode more than decodedMax
}

// New returns the API. One node of a cluster must run the rounds of NewVhostSweeper.
func New(o Options) *API {
	return &API{Options: o, table: o.Logins.Table(), store: o.Topics.Store(), log: logging.To(o.Logger, nil), bulky: make(chan struct{}, 1)}
}

// call is one request.
type call struct {
	*API
	ctx        context.Context
	request    *http.Request
	query      url.Values
	route      *route
	body       []byte
	parameters *httpcall.Parameters
	path       map[string]string // the values of the route's wildcards
	caller     httpcall.Caller
	vhost      string // of the path; empty if it names none
	// principal is the caller in that vhost. It is set if the route needs a right.
	principal *access.Principal
	held      *heldBody           // nil unless the request has a body
	census    *queue.Census       // nil until it is needed
	elsewhere map[place][]reading // of the other nodes; see fetchReadings
}

func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &call{API: a, ctx: r.Context(), request: r}
	if err := c.serve(w); err != nil {
		WriteError(w, err)
	}
}

func (c *call) serve(w http.ResponseWriter) (err error) {
	if c.caller, err = httpcall.Login(c.Logins, c.request); err != nil {
		return err
	}
	rt, err := c.findRoute(w)
	if err != nil {
		return err
	}
	// A script may have made its last call through another node.
	if !rt.local {
		if err := c.store.CatchUp(c.ctx); err != nil {
			return err
		}
	}
	if err := c.authorize(rt); err != nil {
		return err
	}
	c.route = rt
	if rt.long {
		until, control := time.Now().Add(longTimeout), http.NewResponseController(w)
		if err := cmp.Or(control.SetReadDeadline(until), control.SetWriteDeadline(until)); err != nil {
			return err
		}
	}
	release, err := c.readBody(w)
	defer release()
	if err != nil {
		return err
	}
	c.parameters = httpcall.ParametersOf(c.request, c.body, rt.isData)
	c.query = c.parameters.Query
	if rt.method != get {
		if err := c.parameters.CheckDryRun(rt.dryRun); err != nil {
			return err
		}
	}
	wasOpen := rt.method != get && c.IsKafkaOpen != nil && c.IsKafkaOpen()
	answer, err := rt.serve(c)
	if wasOpen && !c.IsKafkaOpen() {
		w.Header().Set(WarningHeader, KafkaClosed)
	}
	if err != nil {
		return err
	}
	return c.send(w, answer)
}

// findRoute splits the path before it decodes the parts, because names may contain a slash.
func (c *call) findRoute(w http.ResponseWriter) (*route, error) {
	u, method := c.request.URL, c.request.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}
	parts := strings.Split(strings.TrimSuffix(strings.TrimPrefix(cmp.Or(u.RawPath, u.EscapedPath()), Prefix), "/"), "/")
	for i, part := range parts {
		parts[i], _ = url.PathUnescape(part) // the server has refused a wrong escape
	}
	var allowed []string
	for i := range routes {
		rt := &routes[i]
		if path, ok := rt.match(parts); ok && rt.method == method {
			c.path, c.vhost = path, path["vhost"]
			return rt, nil
		} else if ok && !slices.Contains(allowed, rt.method) {
			allowed = append(allowed, rt.method)
		}
	}
	if allowed == nil {
		return nil, errNotFound
	}
	w.Header().Set("Allow", strings.Join(allowed, ", "))
	return nil, httpcall.Refuse(http.StatusMethodNotAllowed, "the methods of this path are %s", strings.Join(allowed, ", "))
}

// authorize checks what the route's row asks for.
func (c *call) authorize(rt *route) (err error) {
	if err := c.table.AllowTag(c.caller.Identity, rt.tag); err != nil || c.vhost == "" {
		return err
	}
	if _, exists := c.table.Vhost(c.vhost); !exists && !rt.anyVhost {
		if strings.HasPrefix(rt.path, "polylog/") { // no tool expects RabbitMQ's words here
			return httpcall.Refuse(http.StatusNotFound, "there is no vhost '%s'", c.vhost)
		}
		return errNotFound
	}
	if len(rt.needs) == 0 && c.seesAll() {
		return nil
	}
	for _, n := range rt.needs {
		if (n.right == access.Describe || n.right == access.DescribeConfigs) && c.seesAll() {
			return nil
		}
	}
	if c.principal, err = c.caller.Enter(c.vhost); err != nil {
		return err
	}
	for _, n := range rt.needs {
		if err := c.allow(n); err != nil {
			return err
		}
	}
	return nil
}

func (c *call) allow(n need) error {
	switch name := c.path[n.on]; n.on {
	case "queue", "topic":
		return c.Queues.Allow(c.principal, n.right, name)
	case "group":
		return c.principal.Allow(n.right, access.Group(name))
	case "client":
		return c.Sessions.AllowDelete(c.principal, name)
	case "mqtt_topic":
		return c.Sessions.AllowDeleteRetained(c.principal, name)
	}
	name := c.exchangeName(n.on)
	if name == "" && n.right == access.Publish {
		return nil // the route asks for put on the queues that the message names
	}
	return c.principal.Allow(n.right, access.Exchange(name))
}

// exchangeName returns the exchange that a wildcard of the path names.
func (c *call) exchangeName(wildcard string) string {
	if name := c.path[wildcard]; name != access.DefaultExchange {
		return name
	}
	return ""
}

// by returns the caller's name, for the log.
func (c *call) by() string { return c.caller.Identity.Name }

// seesAll reports whether the caller may look at every vhost. A caller without a table is http.secret
// or the broker itself.
func (c *call) seesAll() bool {
	return c.caller.Table == nil || c.table.HasTag(c.caller.Identity, access.TagMonitoring)
}

// visible returns what the caller may look at in each vhost that it may look at. If the path names a
// vhost, it returns only that one.
func (c *call) visible() (all []*access.Principal) {
	seesAll := c.seesAll()
	for _, v := range c.table.Vhosts() {
		if c.vhost != "" && c.vhost != v.Name {
			continue
		}
		if seesAll {
			all = append(all, access.Unrestricted(c.by(), v.Name))
		} else if p := c.table.Principal(c.caller.Identity, v.Name, ""); p.Err() == nil {
			all = append(all, p)
		}
	}
	return all
}

// logChange logs a change of topology or messages. The table of access logs its own changes.
func (c *call) logChange(what, name string) {
	c.log.Infof("%q %s %q in vhost %q", c.by(), what, name, c.vhost)
}
