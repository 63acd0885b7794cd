// Package confluent implements the Confluent Schema Registry API on top of package schema.
//
// The prefix /vhosts/V selects a vhost. A subject has the permissions of the topic with the same
// name, and permissions on topic T also cover T-key and T-value. Any node can respond, after
// catching up with the log. Requests may contain unknown fields. Responses contain only Confluent's
// fields.
package confluent

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/textfile"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/audit"
	"github.com/polylog-broker/polylog/viewlayer/schema"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// ManagementPrefix is the prefix under which the management listener serves the same routes, for
// the CLI and the web UI.
const ManagementPrefix = api.Prefix + "schemas/"

const (
	contentType = "application/vnd.schemaregistry.v1+json"
	bodyMax     = 3 * schema.TextMax // a schema grows when it is quoted
)

// API serves the schema registry's requests. It is safe for concurrent use.
type API struct{ *api.Broker }

type call struct {
	*api.Broker
	ctx       context.Context
	request   *http.Request
	query     url.Values
	path      map[string]string // the values of the route's wildcards
	body      []byte
	principal *access.Principal
	registry  schema.Vhost
	isAudited bool // logChange has recorded the request
}

// ServeHTTP answers a request to schemas.listen, whose user needs no tag.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.serve(w, r, "/", httpcall.Identify, routes)
}

func (a *API) ServeManagement(w http.ResponseWriter, r *http.Request) {
	a.serve(w, r, ManagementPrefix, httpcall.Login, managementRoutes)
}

type login func(access.Logins, *http.Request) (httpcall.Caller, error)

func (a *API) serve(w http.ResponseWriter, r *http.Request, prefix string, logIn login, routes []route) {
	c := &call{Broker: a.Broker, ctx: r.Context(), request: r, query: r.URL.Query()}
	caller, err := logIn(a.Logins, r)
	var answer any
	if err == nil {
		answer, err = c.serve(w, caller, prefix, routes)
	}
	if err == nil { // a crash must not lose an id that a client has seen
		err = a.Store.AwaitDurable(c.ctx)
	}
	if err != nil {
		WriteError(w, err)
		return
	}
	write(w, http.StatusOK, answer)
}

func (c *call) serve(w http.ResponseWriter, caller httpcall.Caller, prefix string, routes []route) (answer any, err error) {
	// The path is split before it is decoded, because names may contain a slash.
	parts := strings.Split(strings.Trim(strings.TrimPrefix(c.request.URL.EscapedPath(), prefix), "/"), "/")
	for i, part := range parts {
		parts[i], _ = url.PathUnescape(part) // the HTTP server has already rejected invalid escapes
	}
	vhost := topic.DefaultNamespace
	if len(parts) >= 2 && parts[0] == "vhosts" && parts[1] != "" {
		vhost, parts = parts[1], parts[2:]
	}
	rt, err := c.findRoute(routes, parts)
	if err != nil {
		return nil, err
	}
	if !rt.local {
		if _, err := c.CatchUp(w, c.request); err != nil {
			return nil, err
		}
	}
	if c.principal, err = caller.Enter(vhost); errtype.Is[*access.NotFoundError](err) {
		return nil, httpcall.Refuse(http.StatusForbidden, "%w", err) // a 404 would mean that the subject is missing
	} else if err != nil {
		return nil, err
	}
	c.registry = c.Schemas.In(vhost)
	if err := c.allow(rt.needs, c.path["subject"]); err != nil {
		return nil, err
	}
	if rt.method != http.MethodGet {
		limit := int64(bodyMax)
		if rt.path == "import/check" { // this request includes the schema's references
			limit *= 3
		}
		if err := c.readBody(w, limit); err != nil {
			return nil, err
		}
	}
	answer, err = rt.serve(c)
	if rt.needs == alter && !c.isAudited {
		c.audit(rt, err)
	}
	return answer, err
}

// audit records a request for a change. It omits the error's text, which may quote a schema.
func (c *call) audit(rt *route, err error) {
	e := audit.Event{Vhost: c.principal.Vhost(), Action: rt.method + " " + rt.path, Object: c.path["subject"], Outcome: audit.Success}
	if errtype.Is[*schema.Error](err) {
		e.Outcome = audit.Failure
	} else if err != nil {
		status, _ := api.StatusOf(err)
		e.Outcome = api.AuditOutcome(status)
	}
	c.principal.Audit().Add(e)
}

func (c *call) findRoute(routes []route, parts []string) (*route, error) {
	status := http.StatusNotFound
	for i := range routes {
		if rt := &routes[i]; c.matches(rt.path, parts) {
			if rt.method == c.request.Method || rt.method == http.MethodGet && c.request.Method == http.MethodHead {
				return rt, nil
			}
			status = http.StatusMethodNotAllowed
		}
	}
	return nil, httpcall.Refuse(status, "the registry does not support %s on this path", c.request.Method)
}

// matches reports whether the segments match the route's path, and sets c.path if they do.
func (c *call) matches(path string, parts []string) bool {
	if path == "" || strings.Count(path, "/") != len(parts)-1 {
		c.path = nil
		return path == "" && strings.Join(parts, "/") == ""
	}
	c.path = map[string]string{}
	for i, want := range strings.Split(path, "/") {
		if name, isWildcard := strings.CutPrefix(want, "{"); isWildcard && parts[i] != "" {
			c.path[strings.TrimSuffix(name, "}")] = parts[i]
		} else if want != parts[i] {
			return false
		}
	}
	return true
}

func (c *call) readBody(w http.ResponseWriter, limit int64) (err error) {
	c.body, err = io.ReadAll(http.MaxBytesReader(w, c.request.Body, limit))
	if errtype.Is[*http.MaxBytesError](err) {
		return schema.Refuse(schema.TooLarge, "the body has more than %d bytes; a schema has at most %d", limit, schema.TextMax)
	} else if err != nil {
		return api.BadRequest("reading the body: %v", err)
	}
	// A caller that asks for a dry run, as it can in the management API, must not change anything.
	return httpcall.ParametersOf(c.request, nil, true).CheckDryRun(false)
}

// decode reads the request's JSON object.
func (c *call) decode(into any) error {
	text, err := textfile.Decode(c.body)
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if wrong, is := errors.AsType[*json.UnmarshalTypeError](err); is {
		return httpcall.Refuse(http.StatusUnprocessableEntity, "%s must not be a JSON %s", cmp.Or(wrong.Field, "the body"), wrong.Value)
	} else if err != nil {
		return api.BadRequest("the body is not a JSON object: %v", err)
	}
	return nil
}

func (c *call) flag(name string) bool { return strings.EqualFold(c.query.Get(name), "true") }

// page applies the parameters offset and limit to a list.
func page[T any](c *call, all []T) []T {
	offset, _ := strconv.Atoi(c.query.Get("offset"))
	all = all[min(max(offset, 0), len(all)):]
	if limit, err := strconv.Atoi(c.query.Get("limit")); err == nil && limit >= 0 {
		all = all[:min(limit, len(all))]
	}
	return append([]T{}, all...)
}

// Sees reports whether a principal may read a subject.
func Sees(p *access.Principal, subject string) bool {
	return p.May(access.Describe, p.Subject(access.Describe, subject))
}

// allow checks a permission on a subject. A change to the whole registry needs the permission on
// the cluster.
func (c *call) allow(right access.Right, subject string) error {
	switch {
	case right == 0 || subject == "" && right == access.Describe:
		return nil
	case subject == "":
		return c.principal.Allow(right, access.Cluster())
	}
	return c.principal.Allow(right, c.principal.Subject(right, subject))
}

// visible removes the versions of subjects that the caller may not read.
func (c *call) visible(all []schema.Version) []schema.Version {
	return slices.DeleteFunc(all, func(x schema.Version) bool { return !Sees(c.principal, x.Subject) })
}

func (c *call) logChange(what, subject string) {
	c.isAudited = true
	c.principal.Audit().Record(audit.Event{Vhost: c.principal.Vhost(), Action: "subject.change", Object: subject, Details: audit.Details{"change": what}}, nil)
	c.Log.Infof("%q %s %q in vhost %q", c.principal.Name(), what, subject, c.principal.Vhost())
}

// text is a response body that is sent unchanged.
type text string

// write sends a response: a text, a sequence that is streamed as a JSON list, or any other value as
// JSON. It ignores write errors, which mean that the client is gone.
func write(w http.ResponseWriter, status int, answer any) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	switch answer := answer.(type) {
	case text:
		io.WriteString(w, string(answer))
	case iter.Seq[any]:
		separator := ""
		io.WriteString(w, "[")
		for item := range answer {
			if _, err := w.Write(append([]byte(separator), encode(item)...)); err != nil {
				return
			}
			separator = ","
		}
		io.WriteString(w, "]")
	default:
		w.Write(encode(answer))
	}
}

func encode(value any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.Encode(value) // responses contain only types that JSON can encode
	return bytes.TrimSpace(b.Bytes())
}

func WriteError(w http.ResponseWriter, err error) {
	const forbidden, storeError = 40301, 50001
	status, isKnown := httpcall.Status(err)
	code := status
	if refusal, is := errors.AsType[*schema.Error](err); is {
		if status, code = int(refusal.Code), int(refusal.Code); status > 999 {
			status /= 100
		}
	} else if httpcall.IsRefused(err) || status == http.StatusForbidden {
		status, code = http.StatusForbidden, forbidden
	} else if !isKnown {
		status, code = http.StatusServiceUnavailable, storeError
	}
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Basic realm="Polylog"`)
	}
	write(w, status, map[string]any{"error_code": code, "message": err.Error()})
}
