package httpserver

import (
	"fmt"
	"html"
	"net/http"
	"strings"
)

// About describes the broker on the first page.
type About struct {
	Version, Node                string
	AMQP, Kafka, MQTT, WebSocket string // listening addresses; empty if the protocol is off
}

const indexHead = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Polylog</title>
<style>
:root { color-scheme: light dark; font: 16px/1.5 system-ui, sans-serif }
body { max-width: 42rem; margin: 3rem auto; padding: 0 1rem }
th { padding-right: 2rem; text-align: left }
</style>
<h1>Polylog</h1>
<p>A message broker that serves AMQP 0-9-1 and 1.0, Kafka and MQTT from one log.
This port serves metrics, health checks and RabbitMQ's management API. Open it in a browser to use the web UI.</p>
<table>
`

// index serves the first page to clients that are not browsers.
func index(o Options) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		var rows strings.Builder
		row := func(heading, text string) {
			if text != "" {
				fmt.Fprintf(&rows, "<tr><th>%s<td>%s\n", heading, html.EscapeString(text))
			}
		}
		// Relative links also work behind a proxy that adds a prefix.
		link := func(path, text string) { row(`<a href="`+path+`">/`+path+`</a>`, text) }
		state := "ready"
		if err := o.Ready(); err != nil {
			state = "not ready: " + err.Error()
		}
		row("Version", o.About.Version)
		row("Node", o.About.Node)
		row("State", state)
		row("AMQP", o.About.AMQP)
		row("Kafka", o.About.Kafka)
		row("MQTT", o.About.MQTT)
		row("MQTT over WebSocket", o.About.WebSocket)
		link("metrics", "metrics for Prometheus")
		link("healthz", "200 while the log takes writes")
		link("readyz", "200 while clients are served")
		if o.Cluster != nil {
			link("cluster", "the nodes of the cluster, as JSON")
		}
		if o.Pprof {
			link("debug/pprof/", "profiles")
		}
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		fmt.Fprint(w, indexHead, rows.String(), "</table>\n") // it fails only if the client is gone
	}
}
