package api

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/audit"
)

// A route is audited if it writes or needs permission to read messages, so a new route needs no
// code. These expressions match "METHOD path" of the exceptions.
var (
	// The views audit a declaration if it changes anything, and publishes are not audited.
	auditsOnlyErrors = regexp.MustCompile(`^PUT (queues|exchanges)/|^POST bindings/|/publish$`)
	// If a view has recorded a change for one of these routes, the request's event would repeat it.
	auditedByViews = regexp.MustCompile(`^(PUT|POST|PATCH|DELETE) (exchanges|bindings|(polylog/)?users|vhosts|(topic-)?permissions)/|` +
		`^DELETE queues/|^PUT ((operator-)?policies|(global-)?parameters)/|^\w+ polylog/topics/\{vhost}/\{topic}(/bindings|/purge)?$`)
	// These routes return messages or password hashes, and do not say so in Route.Needs.
	auditedReads = regexp.MustCompile(`^GET (definitions|users(/[^/]*)?$|polylog/(trace|delayed|retained)/)`)
)

// auditedFields lists the request fields that an audit event may show, keyed by the first path
// segment.
var auditedFields = map[string][]string{
	"vhost-limits": {"value"}, "user-limits": {"value"}, "queues": {"ackmode", "count"},
}

var secretParameter = regexp.MustCompile(`(?i)pass|secret|token|ur[il]`)

// auditedBodyMax is the size of the largest body that is searched for auditedFields.
const auditedBodyMax = 16 << 10

// beginAudit attributes the request's changes to the trail's actor.
func (c *Call) beginAudit(trail audit.Trail) {
	c.trail = trail.ForRequests()
	c.trail.Changed = new(atomic.Bool)
	c.Ctx = c.trail.Attach(c.Ctx)
}

// audit records a request after its handler has returned.
func (c *Call) audit(rt *Route, err error) {
	e := audit.Event{Vhost: c.Vhost, Action: rt.Method + " " + rt.Path, Outcome: audit.Success, Details: audit.Details{}}
	isRead := rt.Method == http.MethodGet
	showsMessages := slices.ContainsFunc(rt.Needs, func(n Need) bool { return n.Right&access.Read != 0 })
	// Only an administrator sees the passwords in the parameters of links.
	showsPasswords := strings.HasPrefix(e.Action, "GET parameters") && c.Table.HasTag(c.Caller.Identity, access.TagAdministrator)
	switch {
	case isRead && !showsMessages && !showsPasswords && !auditedReads.MatchString(e.Action),
		!isRead && c.Parameters != nil && c.Parameters.IsDryRun(),
		err == nil && c.trail.Changed.Load() && auditedByViews.MatchString(e.Action),
		err == nil && auditsOnlyErrors.MatchString(e.Action):
		return
	case isRead || strings.HasPrefix(rt.Path, "polylog/imports/"): // tails and imports repeat their calls
		e.Mode = audit.Folded
	}
	for part := range strings.SplitSeq(rt.Path, "/") {
		if name := strings.Trim(part, "{}"); name != part && name != "vhost" {
			e.Details[name] = c.Path[name]
			e.Object = cmp.Or(c.Path["name"], e.Object, c.Path[name])
		}
	}
	if err != nil { // the error's text may quote the body
		status, own := StatusOf(err)
		status = min(status, own) // each API maps the errors that it does not expect to 503
		e.Outcome, e.Details["reason"] = AuditOutcome(status), http.StatusText(status)
	} else if !isRead { // a search's parameters can contain message content
		c.addArguments(rt, e.Details)
	}
	c.trail.Add(e)
}

// AuditOutcome returns the outcome of a request that has failed with a status.
func AuditOutcome(status int) audit.Outcome {
	switch {
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return audit.Refused
	case status >= http.StatusInternalServerError:
		return audit.Unknown
	}
	return audit.Failure
}

// addArguments adds those parameters and fields of a successful request that are not secret.
func (c *Call) addArguments(rt *Route, to audit.Details) {
	first, _, _ := strings.Cut(rt.Path, "/")
	if query := maps.Clone(c.Parameters.Query); first == "polylog" && len(query) > 0 {
		maps.DeleteFunc(query, func(name string, _ []string) bool { return secretParameter.MatchString(name) })
		to["parameters"] = query
	}
	var body map[string]json.RawMessage
	if fields := auditedFields[first]; fields != nil && len(c.Body) <= auditedBodyMax && json.Unmarshal(c.Body, &body) == nil {
		for _, name := range fields {
			to[name] = body[name]
		}
	}
}
