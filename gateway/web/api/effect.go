package api

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"net/http"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// ConfirmedHeader makes a change conditional on its effects. It lists the IDs of the effects that
// the user has accepted, or one of the words below. If the change has another effect, the response
// is 409 with all effects. RabbitMQ's tools do not send it, so their requests are never refused.
const ConfirmedHeader = "Polylog-Confirmed"

const (
	ConfirmNamed = "named" // accepts the effects that the request itself names
	ConfirmAll   = "all"
)

// Unconfirmed begins the reason of such a 409.
const Unconfirmed = "nothing was changed, because "

// effectsShown bounds a list of effects. One more entry for each kind sums up the rest.
const effectsShown = 50

// Effect is one loss of messages or access that a change causes. A harmless change has none.
type Effect struct {
	// ID does not depend on Messages, so that a confirmation also holds for a busy queue.
	ID       string `json:"id"`
	Kind     string `json:"kind"`
	Vhost    string `json:"vhost,omitempty"`
	Name     string `json:"name,omitempty"`
	Messages int64  `json:"messages,omitempty"`
	Named    bool   `json:"named"` // the request asks for this effect
	Text     string `json:"text"`
	Part     string `json:"-"` // tells apart the effects of one kind on one name
}

// Preview is the response to a dry run, and to a change with ConfirmedHeader.
type Preview struct {
	Effects []Effect `json:"effects"`
	DryRun  bool     `json:"dry_run"`
}

func effectID(kind, vhost, name string) string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(fmt.Appendf(nil, "%q%q%q", kind, vhost, name)))
}

// idOfRest is the ID of the entry that sums up the effects of a kind beyond effectsShown.
func idOfRest(kind string) string { return effectID(kind, "", "") }

// abridge sorts effects, with the surprising and the large ones first, and bounds their number.
func abridge(all []Effect) []Effect {
	slices.SortStableFunc(all, func(a, b Effect) int {
		if a.Named != b.Named && a.Named {
			return 1
		} else if a.Named != b.Named {
			return -1
		}
		return cmp.Compare(b.Messages, a.Messages)
	})
	shown, more := slices.Clone(all[:min(len(all), effectsShown)]), map[string]int{}
	for _, e := range all[len(shown):] {
		if more[e.Kind]++; more[e.Kind] == 1 {
			shown = append(shown, Effect{ID: idOfRest(e.Kind), Kind: e.Kind, Named: e.Named})
		}
		rest := &shown[effectsShown+slices.IndexFunc(shown[effectsShown:], func(r Effect) bool { return r.Kind == e.Kind })]
		rest.Messages += e.Messages
	}
	for i := effectsShown; i < len(shown); i++ {
		rest := &shown[i]
		rest.Text = fmt.Sprintf("%s of the kind %q", Counted(int64(more[rest.Kind]), "more effect"), rest.Kind)
		if rest.Messages > 0 {
			rest.Text += ", with " + Counted(rest.Messages, "message")
		}
	}
	return OrEmpty(shown)
}

// Counted returns a number with its noun, such as "3 messages".
func Counted(n int64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprint(n, " ", noun, "s")
}

// IsGuarded reports whether the request has ConfirmedHeader.
func (c *Call) IsGuarded() bool { return c.Request != nil && c.Request.Header[ConfirmedHeader] != nil }

// Confirm returns the effects of a change for its response. It fails if the request is guarded and
// has not confirmed them, and the handler must then change nothing. A failure to find the effects
// stops only a dry run or a guarded request, and ConfirmAll overrides it.
func (c *Call) Confirm(effects []Effect, failure error) ([]Effect, error) {
	confirmed := []string{ConfirmAll}
	if c.IsGuarded() {
		confirmed = strings.Split(strings.ReplaceAll(c.Request.Header.Get(ConfirmedHeader), " ", ""), ",")
	}
	isDryRun, acceptsAll := c.Parameters.IsDryRun(), slices.Contains(confirmed, ConfirmAll)
	if failure != nil && (isDryRun || !acceptsAll) {
		return nil, failure
	}
	for i, e := range effects {
		effects[i].ID = effectID(e.Kind, e.Vhost, e.Name+"\x00"+e.Part)
	}
	shown := abridge(effects)
	i := slices.IndexFunc(effects, func(e Effect) bool {
		return !slices.Contains(confirmed, e.ID) && !slices.Contains(confirmed, idOfRest(e.Kind)) && !(e.Named && slices.Contains(confirmed, ConfirmNamed))
	})
	if i < 0 || isDryRun || acceptsAll {
		return shown, nil
	}
	c.unconfirmed = shown
	text := effects[i].Text
	if len(effects) > 1 {
		text += fmt.Sprintf(" (one of %d effects)", len(effects))
	}
	return nil, httpcall.Refuse(http.StatusConflict, "%s%s", Unconfirmed, text)
}

// Guard serves a change whose response has no body in RabbitMQ's API. It calls preview only for a
// dry run or a guarded request, which get a Preview.
func (c *Call) Guard(preview func() ([]Effect, error), change func() (Reply, error)) (any, error) {
	isDryRun := c.Parameters.IsDryRun()
	if !isDryRun && !c.IsGuarded() {
		return change()
	}
	effects, err := c.Confirm(preview())
	var reply Reply
	if err == nil && !isDryRun {
		reply, err = change()
	}
	reply.Status, reply.Body = http.StatusOK, Preview{effects, isDryRun}
	return reply, err
}

// Records counts a topic's stored records.
func (c *Call) Records(t *topic.Topic) (sum int64) {
	for _, sh := range t.Shards {
		if n, err := c.Store.Live(sh); err == nil {
			sum += n
		}
	}
	return sum
}

// Forecast returns what previews use to count losses.
func (c *Call) Forecast() queue.Forecast {
	return queue.Forecast{Queues: c.Queues, Defaults: c.Defaults}
}
