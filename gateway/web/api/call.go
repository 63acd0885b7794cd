// Package api contains the code common to all HTTP API routes: authentication, authorization,
// request bodies, lists and errors. The routes are in the subpackages rabbitmq and polylog.
//
// A route consists of a table row and a handler. The row declares the required user tag and
// permissions, which are checked before the handler runs. Any node can respond for the whole
// cluster, after catching up with the log.
package api

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/audit"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/schema"
	"github.com/polylog-broker/polylog/viewlayer/session"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

const Prefix = "/api/"

// WarningHeader is set in the response to a request that has a side effect.
const WarningHeader = "Polylog-Warning"

// loginHeader lets the web UI find out whether a proxy adds credentials. It replaces the challenge
// of a response, which would make the browser prompt for a password.
const loginHeader = "Polylog-Login"

// AnonymousClosed warns that a request has stored the broker's first user or grant.
const AnonymousClosed = "Kafka, MQTT and STOMP clients must now log in, because the broker has a user or a grant, " +
	"unless their PROTOCOL.anonymous is local or all"

// longTimeout is the timeout of a route whose work grows with the size of a vhost or a file.
const longTimeout = 15 * time.Minute

type Options struct {
	Logins   access.Logins
	Topics   *topic.Catalog
	Router   *exchange.Router
	Queues   *queue.View
	Groups   *group.Coordinator
	Sessions *session.View
	Schemas  *schema.Registry
	Quotas   *quota.Table
	Defaults topic.Defaults

	Transactions *transaction.Coordinator
	// IsKafkaOpen reports whether Kafka clients on other machines need no login. It may be nil.
	IsKafkaOpen func() bool
	// TimeoutAction is the setting queue.consumer_timeout_action.
	TimeoutAction string
	// ClosesWithLogins reports whether storing a user or grant would end anonymous access. It may be
	// nil.
	ClosesWithLogins func() bool
	// KafkaVhosts has the default vhost of each Kafka listener.
	KafkaVhosts []string
	// NodesNaming returns the live members that list a vhost in their settings. It may be nil.
	NodesNaming func(vhost string) []string

	Version    string // the broker's version
	MessageMax int    // maximum size of a published body
	Started    int64  // when this node's counters started at 0, in Unix ms
	Now        func() time.Time
	Logger     *logging.Logger
}

// Broker holds the state that the routes operate on. It is safe for concurrent use.
type Broker struct {
	Options
	Table *access.Table
	Store *logstore.Store
	Log   logging.Printer
	bulky chan struct{} // semaphore that allows one request at a time to decode more than decodedMax

	ConfirmTimes timing.Histogram // confirm latencies of the messages published over HTTP
}

func NewBroker(o Options) *Broker {
	return &Broker{Options: o, Table: o.Logins.Table(), Store: o.Topics.Store(), Log: logging.To(o.Logger), bulky: make(chan struct{}, 1)}
}

// CountedSince returns when this node's counts of a topic began, in Unix ms.
func (b *Broker) CountedSince(t *topic.Topic) int64 { return max(b.Started, t.Created) }

func (b *Broker) Policies() *policy.Table { return b.Router.Policies() }

type Call struct {
	*Broker
	Ctx        context.Context
	Request    *http.Request // nil for a command, which has only parameters
	Body       []byte
	Parameters *httpcall.Parameters
	Query      url.Values
	Path       map[string]string // the values of the route's wildcards
	Caller     httpcall.Caller
	Vhost      string            // the vhost in the path, or empty
	Principal  *access.Principal // the caller's identity and permissions in that vhost
	IsStale    bool              // the node could not catch up; see StaleHeader

	route *Route
	trail audit.Trail
	held  *heldBody // nil unless the request has a body

	unconfirmed []Effect // set if Confirm has refused the request
}

// Handler serves the routes below Prefix, and tries them in order. Each request needs a login.
func (b *Broker) Handler(routes []Route) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		c := &Call{Broker: b, Ctx: r.Context(), Request: r}
		if err := c.serve(w, routes); c.unconfirmed != nil {
			writeJSON(w, http.StatusConflict, object{"error": errorNames[http.StatusConflict], "reason": err.Error(), "effects": c.unconfirmed})
		} else if err != nil {
			if text := c.explainAbsent(err); text != "" {
				w.Header().Set(AbsentHeader, printable.Line(text))
			}
			realm := rabbitMQRealm
			if strings.HasPrefix(r.URL.Path, Prefix+"polylog/") {
				realm = ownRealm
			}
			writeErrorIn(realm, w, err)
		}
	}
}

func (c *Call) serve(w http.ResponseWriter, routes []Route) (err error) {
	if c.Caller, err = httpcall.Login(c.Logins, c.Request); err != nil {
		if errors.Is(err, httpcall.ErrNoLogin) && c.Request.Header.Get(loginHeader) == "optional" {
			w.Header().Set(loginHeader, "missing")
			return httpcall.Refuse(http.StatusUnauthorized, "%v", err) // return a new error, so that it does not match ErrNoLogin
		}
		return err
	}
	c.noteRelayedLogin()
	rt, err := c.findRoute(w, routes)
	if err != nil {
		return err
	}
	c.beginAudit(c.Caller.Audit())
	record := sync.OnceFunc(func() { c.audit(rt, err) })
	defer record()
	if !rt.Local { // a script may have made its last call through another node
		if c.IsStale, err = c.CatchUp(w, c.Request); err != nil {
			return err
		}
	}
	if err := c.authorize(rt); err != nil {
		return err
	}
	if rt.Long {
		until, control := time.Now().Add(longTimeout), http.NewResponseController(w)
		if err := errors.Join(control.SetReadDeadline(until), control.SetWriteDeadline(until)); err != nil {
			return err
		}
	}
	release, err := c.readBody(w)
	defer release()
	if err != nil {
		return err
	}
	c.Parameters = httpcall.ParametersOf(c.Request, c.Body, rt.IsData)
	c.Query = c.Parameters.Query
	if rt.Method != http.MethodGet {
		if err := c.Parameters.CheckDryRun(rt.DryRun); err != nil {
			return err
		}
	}
	wasOpen := rt.Method != http.MethodGet && c.ClosesWithLogins != nil && c.ClosesWithLogins()
	answer, err := c.run(rt)
	record() // a slow or failed response must not delay or change the event
	if wasOpen && !c.ClosesWithLogins() {
		w.Header().Set(WarningHeader, AnonymousClosed)
	}
	if err != nil {
		return err
	}
	return c.send(w, answer)
}

// Command runs a route for a caller that sent the wildcards' values as parameters.
func (b *Broker) Command(ctx context.Context, caller httpcall.Caller, rt *Route, path map[string]string, p *httpcall.Parameters) (_ any, err error) {
	c := &Call{Broker: b, Ctx: ctx, Caller: caller, Parameters: p, Path: path, Vhost: path["vhost"]}
	c.beginAudit(audit.From(ctx))
	defer func() { c.audit(rt, err) }()
	if err := p.Err(); err != nil {
		return nil, err
	}
	if err := p.CheckDryRun(rt.DryRun); errors.Is(err, httpcall.ErrNoDryRun) {
		return nil, BadRequest("'dry-run' is not a parameter of this call")
	} else if err != nil {
		return nil, err
	}
	if !rt.Local {
		if err := c.Store.CatchUp(ctx); err != nil {
			return nil, WithOwnStatus(err)
		}
	}
	if err := c.authorize(rt); err != nil {
		return nil, WithOwnStatus(err)
	}
	return c.run(rt)
}

// run serves a route. A read fails if it omitted objects because an external backend could not
// decide on them. A write is answered only once the log is durable, because its success or its
// refusal, such as "not found", may rest on an earlier change that is only in memory.
func (c *Call) run(rt *Route) (any, error) {
	answer, err := rt.Serve(c)
	if rt.Method != http.MethodGet && !rt.Local && !rt.Awaits && !c.Parameters.IsDryRun() {
		if status, _ := StatusOf(err); err == nil || status < http.StatusInternalServerError {
			err = cmp.Or(c.Store.AwaitDurable(c.Ctx), err)
		}
	}
	if undecided := c.Caller.Identity.External.Undecided(); undecided != nil && rt.Method == http.MethodGet {
		return nil, WithOwnStatus(undecided)
	}
	return answer, err
}

// findRoute splits the path before it decodes the parts, because names may contain a slash.
func (c *Call) findRoute(w http.ResponseWriter, routes []Route) (*Route, error) {
	u, method := c.Request.URL, c.Request.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}
	parts := strings.Split(strings.TrimSuffix(strings.TrimPrefix(cmp.Or(u.RawPath, u.EscapedPath()), Prefix), "/"), "/")
	for i, part := range parts {
		parts[i], _ = url.PathUnescape(part) // the HTTP server has already rejected invalid escapes
	}
	var allowed []string
	for i := range routes {
		rt := &routes[i]
		if path, ok := rt.match(parts); ok && rt.Method == method {
			c.Path, c.Vhost = path, path["vhost"]
			return rt, nil
		} else if ok && !slices.Contains(allowed, rt.Method) {
			allowed = append(allowed, rt.Method)
		}
	}
	if allowed == nil {
		return nil, ErrNotFound
	}
	w.Header().Set("Allow", strings.Join(allowed, ", "))
	return nil, httpcall.Refuse(http.StatusMethodNotAllowed, "this path supports only the methods %s", strings.Join(allowed, ", "))
}

// LogChange logs a change of topology or messages. The access table logs its own changes.
func (c *Call) LogChange(what, name string) {
	c.Log.Infof("%q %s %q in vhost %q", c.By(), what, name, c.Vhost)
}

// DialectVersion is the RabbitMQ release whose API is served. Tools use it to choose their
// requests.
const DialectVersion = "4.2.0"

// ProductName distinguishes the broker's own definitions files from RabbitMQ's.
const ProductName = "Polylog"

// Workers limits the concurrent transactions of one request. Concurrent transactions share fsyncs.
const Workers = 64

// InParallel calls do for each value, and returns the first error.
func InParallel[T any](values []T, do func(T) error) error {
	return logstore.TryInParallel(nil, Workers, len(values), func(i int) error { return do(values[i]) })
}

// Done returns the response to a change that has no result, and logs the change if it succeeded.
func (c *Call) Done(err error, what, name string) (any, error) {
	if err == nil {
		c.LogChange(what, name)
	}
	return NoContent, err
}
