package cli

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/internal/printable"
)

func linkCommand() Command {
	return apiGroup("link", "manage shovels, federation links and MQTT bridges", "policymaker", func() []apiCall {
		return []apiCall{
			{
				name: "link add", arguments: "NAME", summary: "add a link that forwards messages from a source to a target",
				about: "-from and -to take queue:NAME, topic:NAME, exchange:NAME or exchange:NAME/KEY. Both refer to -vhost by default.\n" +
					"For another vhost, set -from-uri or -to-uri to amqp:///VHOST. For a broker listed in the remotes setting, use\n" +
					"amqp[s]://USER:PASSWORD@HOST:PORT/VHOST. The link waits for a missing source, and declares a missing target queue.\n" +
					"For an MQTT bridge, use mqtt:FILTER on one side and mqtt[s]://USER:PASSWORD@HOST:PORT/FILTER on the other.\n" +
					"The link runs with your permissions.",
				define: addLink,
			},
			{name: "link list", summary: "list links with their state, backlog and throughput", about: "Lists the links in all vhosts, or only in -vhost.", define: listLinks},
			{
				name: "link pause", arguments: "NAME", summary: "pause a link, leaving messages at the source",
				about: "Pausing an upstream pauses all its federation links. A paused bridge misses QoS 0 messages.", define: changeLink(http.MethodPost, "pause", "paused"),
			},
			{
				name: "link resume", arguments: "NAME", summary: "resume a paused link, or retry a waiting one",
				about:  "If the link has never started or its creator was deleted, it runs with your permissions.",
				define: changeLink(http.MethodPost, "resume", "resumed"),
			},
			{
				name: "link delete", arguments: "NAME", summary: "delete a link",
				about: "A source queue keeps its messages. The link's internal queue or session is deleted\n" +
					"with its backlog, and so is its position in a stream.",
				define: changeLink(http.MethodDelete, "", "deleted"),
			},
		}
	})
}

func addLink(fs *flag.FlagSet) apiAction {
	vhost := vhostFlag(fs)
	from, to := fs.String("from", "", "forward messages from `SOURCE`"), fs.String("to", "", "forward messages to `TARGET`")
	fromURI, toURI := fs.String("from-uri", "", "the `URI` of the source's vhost"), fs.String("to-uri", "", "the `URI` of the target's vhost")
	limit := fs.String("limit", "", "delete the link after `N` messages; queue-length means the current queue depth")
	start := fs.String("start", "", "`WHERE` to start in a stream or topic: first, last, next, an offset, an age such as 1h, or a time")
	buffer := fs.String("buffer", "", "limit the link's queue at a source exchange to `SIZE`; it drops its oldest messages, and expires after an hour without the link")
	isReplicated := fs.Bool("replicated", false, "with -buffer: use a quorum queue, which survives the loss of one of three or more RabbitMQ nodes")
	isBoth, version := fs.Bool("both", false, "bridge messages in both directions"), fs.String("mqtt-version", "", "the bridge's MQTT `VERSION`: 3.1.1 (default) or 5")
	return func(r *apiRequest) error {
		here := "amqp:///" + url.PathEscape(*vhost)
		component, value := links.Shovel, map[string]any{"src-uri": cmp.Or(*fromURI, here), "dest-uri": cmp.Or(*toURI, here)}
		var err error
		switch isBridge := isMQTTEnd(*from) || isMQTTEnd(*to); {
		case *isReplicated && *buffer == "":
			err = errors.New("-replicated needs -buffer")
		case isBridge && *fromURI+*toURI+*limit+*start+*buffer != "":
			err = errors.New("-from-uri, -to-uri, -buffer, -limit and -start do not apply to bridges")
		case isBridge:
			component = links.Bridge
			value, err = bridgeOf(*from, *to, *version, *isBoth)
		case *isBoth || *version != "":
			err = errors.New("-both and -mqtt-version apply only to bridges")
		default:
			err = errors.Join(readEnd(value, "src-", "-from", *from), readEnd(value, "dest-", "-to", *to), readLimit(value, *limit), readStart(value, *start),
				readBuffer(value, *buffer, *isReplicated))
		}
		if err != nil {
			return err
		}
		if existing, err := r.findLinks(*vhost); err != nil {
			return err
		} else if len(existing) > 0 {
			return fmt.Errorf("the link %s already exists", word(r.arguments[0]))
		}
		err = r.change(http.MethodPut, apiPath("parameters", component, *vhost, r.arguments[0]), map[string]any{"value": value}, "added the link "+word(r.arguments[0]))
		if err == nil {
			r.warnOfSourceExchange(value)
		}
		return err
	}
}

// readEnd adds the keys for a shovel's source or destination.
func readEnd(value map[string]any, side, flagName, text string) error {
	switch kind, name, _ := strings.Cut(text, ":"); {
	case name != "" && (kind == "queue" || kind == "topic"):
		value[side+"queue"], value[side+"predeclared"] = name, side == "src-" || kind == "topic"
	case name != "" && kind == "exchange":
		name, key, hasKey := strings.Cut(name, "/")
		value[side+"exchange"] = name
		if hasKey {
			value[side+"exchange-key"] = key
		} else if side == "src-" {
			value[side+"exchange-key"] = "#"
		}
	default: // the text is not quoted, because it may be a URI with a password
		return fmt.Errorf("%s must be queue:NAME, topic:NAME, exchange:NAME or exchange:NAME/KEY", flagName)
	}
	return nil
}

func readLimit(value map[string]any, text string) error {
	switch n, err := strconv.ParseUint(text, 10, 63); {
	case err == nil:
		value["src-delete-after"] = n // RabbitMQ would refuse an export that has it as a string
	case text == "queue-length", text == "never":
		value["src-delete-after"] = text
	case text != "":
		return errors.New("-limit must be a number of messages, or queue-length")
	}
	return nil
}

// readStart adds -start to a shovel whose source is already set.
func readStart(value map[string]any, text string) error {
	if text == "" {
		return nil
	}
	if value["src-exchange"] != nil {
		return errors.New("-start is for a stream or a topic, and the source is an exchange")
	}
	var start any = text
	if offset, err := strconv.ParseUint(text, 10, 63); err == nil {
		start = offset
	} else if !links.IsStart(text) {
		return errors.New("-start must be first, last, next, an offset, an age such as 1h or 7D, or a time such as 2026-01-31T12:00:00Z")
	}
	value["src-consumer-args"] = map[string]any{"x-stream-offset": start}
	return nil
}

func listLinks(fs *flag.FlagSet) apiAction {
	vhost := fs.String("vhost", "", "list only this `VHOST`")
	path := func(*apiRequest) string { return strings.TrimSuffix(apiPath("polylog", "links", *vhost), "/") }
	return listing(fs, path, []any{"VHOST", "LINK", "KIND", "FROM", "TO", "STATE", "BACKLOG", "RATE", "MOVED", "REASON", "CREATOR"}, func(s links.Status) []any {
		var backlog any = "-"
		if s.Backlog != nil {
			backlog = *s.Backlog
		}
		if s.Undelivered > 0 {
			s.Reason = strings.TrimPrefix(fmt.Sprintf("%s; %d in __undelivered", s.Reason, s.Undelivered), "; ")
		}
		line := func(text string) string { return printable.Line(cmp.Or(text, "-")) }
		return []any{word(s.Vhost), word(s.Name), s.Kind, line(s.From), line(s.To), s.State, backlog, fmt.Sprintf("%.0f/s", s.Rate), s.Moved, line(s.Reason), line(s.Creator)}
	})
}

func (r *apiRequest) findLinks(vhost string) (components []string, err error) {
	answer, err := r.send(http.MethodGet, apiPath("polylog", "links", vhost), nil)
	var all []links.Status
	if err == nil {
		err = decode(answer, &all)
	}
	for _, s := range all {
		if s.Name == r.arguments[0] && !slices.Contains(components, s.Component) {
			components = append(components, s.Component)
		}
	}
	return components, err
}

// changeLink returns the define function of a command that pauses or resumes a link. Without a
// verb, the command deletes the link.
func changeLink(method, verb, done string) func(*flag.FlagSet) apiAction {
	return func(fs *flag.FlagSet) apiAction {
		vhost := vhostFlag(fs)
		component := fs.String("component", "", "the `COMPONENT`, if the name is ambiguous: shovel, federation-upstream or bridge")
		query := url.Values{}
		if verb == "resume" {
			passOn(fs, query, "force", "resume even if the link's backlog may repeat the messages of a migration")
		}
		return func(r *apiRequest) error {
			name := r.arguments[0]
			switch found, err := r.findLinks(*vhost); {
			case err != nil:
				return err
			case len(found) == 0:
				return fmt.Errorf("vhost %s has no link %s", word(*vhost), word(name))
			case len(found) > 1 && *component == "":
				return fmt.Errorf("%s is the name of a %s; choose with -component", word(name), strings.Join(found, " and of a "))
			case *component == "":
				*component = found[0]
			}
			path := apiPath("polylog", "links", *vhost, *component, name, verb)
			if verb == "" {
				path = apiPath("parameters", *component, *vhost, name)
			} else if len(query) > 0 {
				path += "?" + query.Encode()
			}
			return r.change(method, path, nil, done+" the link "+word(name))
		}
	}
}
