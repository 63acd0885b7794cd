package polylog

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
)

// A command is a POST outside /api/ that takes names as parameters and returns errors as text.
// Commands accept http.secret, as do /backup and /metrics/per-object. Routes under /api/ do not.

// Commands maps each command to its route below /api/polylog/. The route's wildcards name the
// command's parameters.
var Commands = map[string]string{
	"/queue/peek":         "GET topics/{vhost}/{queue}/ready",
	"/queue/redrive":      "POST topics/{vhost}/{queue}/redrive",
	"/queue/drop-letters": "DELETE topics/{vhost}/{queue}/dead-letters",
	"/queue/replay":       "POST topics/{vhost}/{queue}/replay",
	"/queue/drop":         "POST topics/{vhost}/{queue}/drop",
	"/queue/purge":        "POST topics/{vhost}/{queue}/purge",
	"/queue/pause":        "POST topics/{vhost}/{queue}/pause",
	"/queue/resume":       "POST topics/{vhost}/{queue}/resume",
	"/queue/move":         "POST topics/{vhost}/{queue}/move",
	"/topic/list":         "GET topics/{vhost}",
	"/topic/show":         "GET topics/{vhost}/{topic}",
	"/topic/create":       "PUT topics/{vhost}/{topic}",
	"/topic/set":          "PATCH topics/{vhost}/{topic}",
	"/topic/bind":         "POST topics/{vhost}/{topic}/bindings",
	"/topic/unbind":       "DELETE topics/{vhost}/{topic}/bindings",
	"/topic/delete":       "DELETE topics/{vhost}/{topic}",
	"/topic/tail":         "GET topics/{vhost}/{topic}/tail",
	"/topic/trace":        "GET trace/{vhost}",
	"/group/list":         "GET groups/{vhost}",
	"/group/show":         "GET groups/{vhost}/{group}",
	"/group/set":          "PATCH groups/{vhost}/{group}",
	"/group/redrive":      "POST groups/{vhost}/{group}/redrive/{topic}",
	"/group/reset":        "POST groups/{vhost}/{group}/reset/{topic}",
}

// ownAnswers lists the commands whose responses differ from those of their routes.
var ownAnswers = map[string]action{
	"/topic/list":   strict(plain((*call).listSummaries)),
	"/topic/create": strict(create),
	"/group/list":   strict(plain((*call).listGroupLags)),
	"/group/show":   strict(plain((*call).showGroup)),
}

// ServeCommand answers a command. The gateway has checked the secret or the login.
func ServeCommand(s *stats.Stats, caller httpcall.Caller, w http.ResponseWriter, r *http.Request) {
	answer, err := Perform(r.Context(), s, caller, r.URL.Path, httpcall.ParametersOf(r, nil, false))
	api.WriteCommand(w, answer, err)
}

// Perform runs a command. A command below /queue/ needs only Broker.Queues.
func Perform(ctx context.Context, s *stats.Stats, caller httpcall.Caller, command string, p *httpcall.Parameters) (any, error) {
	commandRoutes := Routes(s)
	method, pattern, _ := strings.Cut(Commands[command], " ")
	routePath, isQueue := "polylog/"+strings.Replace(pattern, "{queue}", "{topic}", 1), strings.HasPrefix(command, "/queue/")
	i := slices.IndexFunc(commandRoutes, func(rt api.Route) bool { return rt.Method == method && rt.Path == routePath })
	if i < 0 && isQueue {
		return nil, httpcall.Refuse(http.StatusNotFound, "unknown operation; expected one of peek, redrive, replay, drop, drop-letters, purge, pause, resume and move")
	} else if i < 0 {
		return nil, httpcall.Refuse(http.StatusNotFound, "there is no such call")
	}
	rt := commandRoutes[i]
	rt.Enters, rt.AnyVhost, rt.Local, rt.SaysTopic = true, isQueue, isQueue, !isQueue
	rt.Needs = slices.Clone(rt.Needs)
	slices.Reverse(rt.Needs) // a command reports a denied topic before a denied group
	if serve := ownAnswers[command]; serve != nil {
		rt.Serve = func(c *api.Call) (any, error) { return serve(&call{s.Reader(c)}) }
	}
	path := map[string]string{"vhost": p.Vhost()}
	for _, name := range []string{"queue", "topic", "group"} {
		if strings.Contains(pattern, "{"+name+"}") {
			path[strings.Replace(name, "queue", "topic", 1)] = p.Required(name)
		}
	}
	return s.Command(ctx, caller, &rt, path, p)
}
