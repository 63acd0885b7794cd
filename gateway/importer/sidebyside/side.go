package sidebyside

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer/rabbitnodes"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/logstore"
)

// side is a vhost on one broker.
type side struct {
	*Broker
	where where
	vhost string
}

const callTimeout = time.Minute

// path returns the API's path of an object in the vhost, such as path("queues", name).
func (s side) path(list string, parts ...string) string {
	var b strings.Builder
	b.WriteString("/api/" + list + "/" + url.PathEscape(s.vhost))
	for _, part := range parts {
		b.WriteString("/" + url.PathEscape(part))
	}
	return b.String()
}

func (s side) importPath(route string) string { return s.path("polylog/imports", route) }

// ask calls the API. The body is nil, bytes or a value for JSON, and answer may be nil.
func (s side) ask(ctx context.Context, method, path string, body, answer any) (err error) {
	text, isText := body.([]byte)
	if body != nil && !isText {
		if text, err = json.Marshal(body); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if text, err = s.Call(ctx, method, path, text); err != nil || answer == nil {
		return err
	}
	if json.Unmarshal(text, answer) != nil {
		return fmt.Errorf("the response to %s %v does not come from a broker", path, s.where)
	}
	return nil
}

func (s side) get(ctx context.Context, path string, answer any) error {
	return s.ask(ctx, http.MethodGet, path, nil, answer)
}

// remove deletes an object, which may be gone already.
func (s side) remove(ctx context.Context, path string) error {
	if err := s.ask(ctx, http.MethodDelete, path, nil, nil); statusOf(err) != http.StatusNotFound {
		return err
	}
	return nil
}

// statusOf returns the HTTP status of an error, or 0 if it is not an HTTP error.
func statusOf(err error) int {
	var answer interface{ HTTPStatus() int }
	if errors.As(err, &answer) {
		return answer.HTTPStatus()
	}
	return 0
}

// isRefusal reports whether the API did nothing, and would reject the request again.
func isRefusal(err error) bool {
	return statusOf(err)/100 == 4 && !importapi.IsTransient(statusOf(err))
}

// list returns the topology. RabbitMQ's lists do not lag with disable_stats. The bindings come
// first, so that each binding's source and destination are in the later lists unless they were
// deleted.
func (s side) list(ctx context.Context) (t listing, err error) {
	if s.where == here {
		return t, s.get(ctx, s.importPath("topology"), &t.Topology)
	}
	const fresh = "?disable_stats=true&columns=name,type,durable,auto_delete,arguments,"
	if err := s.get(ctx, s.path("bindings"), &t.Bindings); err != nil {
		return t, err
	}
	var queues []struct {
		importapi.Queue
		rabbitnodes.Placement
	}
	if err := s.get(ctx, s.path("queues")+fresh+"exclusive,"+rabbitnodes.PlacementColumns, &queues); err != nil {
		return t, err
	}
	t.placements = make(map[string]rabbitnodes.Placement, len(queues))
	for _, q := range queues {
		t.Queues, t.placements[q.Name] = append(t.Queues, q.Queue), q.Placement
	}
	if err := s.get(ctx, s.path("exchanges")+fresh+"internal", &t.Exchanges); err != nil {
		return t, err
	}
	t.nodes, err = s.Cluster.Read(ctx)
	return t, err
}

// exchange returns an exchange, or nil if the broker has none of that name. RabbitMQ 3.10 without
// statistics fails to return a single exchange, but can list them all.
func (s side) exchange(ctx context.Context, name string) (*importapi.Exchange, error) {
	all := make([]importapi.Exchange, 1)
	err := s.get(ctx, s.path("exchanges", name)+"?disable_stats=true", &all[0])
	if statusOf(err) == http.StatusInternalServerError {
		all = nil
		err = s.get(ctx, s.path("exchanges")+"?disable_stats=true&columns=name,internal", &all)
	}
	if i := slices.IndexFunc(all, func(x importapi.Exchange) bool { return x.Name == name }); i >= 0 && err == nil {
		return &all[i], nil
	}
	if statusOf(err) == http.StatusNotFound {
		return nil, nil
	}
	return nil, err
}

// removeAll deletes queues or exchanges.
func (s side) removeAll(ctx context.Context, list string, names []string) error {
	errs := make([]error, len(names))
	logstore.InParallel(nil, changesAtOnce, len(names), func(i int) { errs[i] = s.remove(ctx, s.path(list, names[i])) })
	return cmp.Or(errs...)
}

// declined is a refusal that does not come from an API, but is treated like one.
type declined struct{ error }

func (declined) HTTPStatus() int { return http.StatusConflict }
