package cli

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

var pairCall = apiCall{
	name: "exchange pair", arguments: "EXCHANGE... [SETTING=VALUE]...", summary: "connect exchanges to Kafka topics in both directions",
	about: "Creates and binds the exchange's topics, and routes their Kafka records back to it. The topics get the given\n" +
		"settings. The broker remembers the pairing. Repeat the command to add or repair topics; omitted options stay.",
	define: func(fs *flag.FlagSet) apiAction {
		c := newPairingCall(fs, http.MethodPut, decoded(printPaired))
		passOn(fs, c.query, "topic-per", "`LAYOUT`: one topic per routing key (key), or one for all messages (exchange)")
		passOn(fs, c.query, "match", "also pair existing and future topics whose names match this `REGEX` (administrators only)")
		passOn(fs, c.query, "wildcards", "also give a topic to each wildcard binding that overlaps no other key")
		passOn(fs, c.query, "partitions", "the `NUMBER` of partitions of new topics (default 1)")
		return func(r *apiRequest) error {
			exchanges := []string{r.arguments[0]}
			for _, argument := range r.arguments[1:] {
				if strings.Contains(argument, "=") {
					c.query.Add("setting", argument)
				} else if argument != "" {
					exchanges = append(exchanges, argument)
				}
			}
			if len(exchanges) > 1 && c.query.Has("match") {
				return errors.New("-match takes one exchange, because a topic can be paired with only one")
			}
			return c.run(r, exchanges)
		}
	},
}

var unpairCall = apiCall{
	name: "exchange unpair", arguments: "EXCHANGE...", summary: "disconnect exchanges from their paired topics",
	about: "Removes the pairing, and its topics' bindings and routes. The topics keep their records.",
	define: func(fs *flag.FlagSet) apiAction {
		c := newPairingCall(fs, http.MethodDelete, decoded(printUnpaired))
		return func(r *apiRequest) error { return c.run(r, r.arguments) }
	},
}

// pairingCall sends one request for each exchange.
type pairingCall struct {
	method, vhost string
	query         url.Values
	asJSON        bool
	print         func(io.Writer, []byte) error
}

func newPairingCall(fs *flag.FlagSet, method string, print func(io.Writer, []byte) error) *pairingCall {
	c := &pairingCall{method: method, query: url.Values{}, print: print}
	fs.StringVar(&c.vhost, "vhost", topic.DefaultNamespace, "the `VHOST`")
	fs.BoolVar(&c.asJSON, "json", false, "print JSON, one line per exchange")
	passOn(fs, c.query, "dry-run", "show the result without changing anything")
	return c
}

func (c *pairingCall) send(r *apiRequest, name string, query url.Values) ([]byte, error) {
	return r.send(c.method, apiPath("polylog", "exchanges", c.vhost, name, "pairing")+"?"+query.Encode(), nil)
}

func (c *pairingCall) run(r *apiRequest, exchanges []string) error {
	exchanges = slices.Compact(slices.Sorted(slices.Values(exchanges)))
	if len(exchanges) > 1 {
		if err := c.checkAll(r, exchanges); err != nil {
			return err
		}
	}
	for i, name := range exchanges {
		answer, err := c.send(r, name, c.query)
		if err != nil && i > 0 {
			return fmt.Errorf("stopped at exchange %q, after %d of %d; repeat the command for the rest: %w", name, i, len(exchanges), err)
		}
		if err == nil && c.asJSON {
			_, err = fmt.Fprintln(r.Stdout, strings.TrimSpace(string(answer)))
		} else if err == nil {
			err = c.print(r.Stdout, answer)
		}
		if err != nil {
			return err
		}
		printWarnings(r.Stderr, answer)
	}
	return nil
}

// checkAll makes dry runs, so that a mistake in the last exchange leaves the first one unchanged.
func (c *pairingCall) checkAll(r *apiRequest, exchanges []string) error {
	query := maps.Clone(c.query)
	query.Set("dry-run", "true")
	if c.method == http.MethodPut { // pairings share topic names and quotas, so one request checks all
		exchanges, query["next"] = exchanges[:1], exchanges[1:]
	}
	for _, name := range exchanges {
		if _, err := c.send(r, name, query); err != nil {
			return err
		}
	}
	return nil
}

func printPaired(w io.Writer, p *exchange.Paired) error {
	verb, created, changed := "is", "created", "changed"
	if p.DryRun {
		verb, created, changed = "would be", "would create", "would change"
	}
	var text strings.Builder
	fmt.Fprintf(&text, "exchange %q %s paired with %s", p.Exchange, verb, counted(len(p.Created)+len(p.Changed)+len(p.Unchanged), "topic"))
	if p.Match != "" {
		fmt.Fprintf(&text, ", and with new topics that match %s", printable.Line(p.Match))
	}
	for _, name := range p.Created {
		fmt.Fprintf(&text, "\n  %s %s", created, word(name))
	}
	for _, name := range p.Changed {
		fmt.Fprintf(&text, "\n  %s %s", changed, word(name))
	}
	for _, name := range slices.Sorted(maps.Keys(p.Wildcards)) {
		fmt.Fprintf(&text, "\n  %s has the routing keys %q", word(name), p.Wildcards[name])
	}
	if p.Settings["content.type"] == "" && p.Settings["header.profile"] == "" {
		text.WriteString("\nif AMQP consumers need a content type that Kafka producers omit, add content.type=TYPE")
	}
	_, err := fmt.Fprintln(w, text.String())
	return err
}

func printUnpaired(w io.Writer, u *polylog.Unpaired) error {
	verb := "is"
	if u.DryRun {
		verb = "would be"
	}
	_, err := fmt.Fprintf(w, "exchange %q %s unpaired from %s\n", u.Exchange, verb, counted(len(u.Topics), "topic"))
	return err
}
