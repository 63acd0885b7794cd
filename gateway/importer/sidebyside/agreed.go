package sidebyside

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// agreed is the set of objects that both brokers have had. Only the durable ones are stored, so an
// object that a broker has lost in a restart does not count as deleted.
type agreed struct {
	node    side
	source  string
	items   map[item]bool // true if the item is to be stored
	changes map[item]bool // changes that the node has not stored yet: true adds the item, and false removes it
	isNew   bool          // the node has no state yet
}

// Unidentified is the ID of a source that hides its real ID from the user. It matches any ID, so
// only a missing mark exchange shows that such a source was replaced.
const Unidentified = "unidentified"

var errTooOld = errors.New("the node at -http is too old for -both, or has no such vhost")

func resetError(vhost string) error {
	return fatalf("it was joined with another broker, or the source was reset, so every object that the source lacks would be deleted here; "+
		"to start afresh and delete nothing, run `polylog import forget -vhost %s`", vhost)
}

func newAgreed(node side, source string) *agreed {
	return &agreed{node: node, source: source, items: map[item]bool{}, changes: map[item]bool{}}
}

func loadAgreed(ctx context.Context, node side, source string) (*agreed, error) {
	var stored importapi.Agreed
	switch err := node.get(ctx, node.importPath("agreed"), &stored); {
	case statusOf(err) == http.StatusNotFound:
		return nil, fatal{Err: errTooOld}
	case statusOf(err) == http.StatusBadRequest:
		return nil, fatal{Err: err}
	case err != nil:
		return nil, err
	case stored.Source == Unidentified, stored.Source != "" && source == Unidentified:
		source = stored.Source
	case stored.Source != "" && stored.Source != source:
		return nil, resetError(node.vhost)
	}
	a := newAgreed(node, source)
	a.isNew = stored.Source == ""
	for _, i := range stored.Items {
		a.items[item(i)] = true
	}
	return a, nil
}

func (a *agreed) has(i item) bool {
	_, has := a.items[i]
	return has
}

func (a *agreed) add(i item, isDurable bool) {
	if a.items[i] != isDurable {
		a.changes[i] = isDurable
	}
	a.items[i] = isDurable
}

func (a *agreed) remove(i item) {
	if a.items[i] {
		a.changes[i] = false
	}
	delete(a.items, i)
}

func (a *agreed) save(ctx context.Context) error {
	for len(a.changes) > 0 || a.isNew {
		request := importapi.Agreed{Source: a.source}
		var sent []item
		for i, adds := range a.changes {
			if adds {
				request.Items = append(request.Items, string(i))
			} else {
				request.Removed = append(request.Removed, string(i))
			}
			if sent = append(sent, i); len(sent) == importapi.ChangesMax {
				break
			}
		}
		if err := a.node.ask(ctx, http.MethodPost, a.node.importPath("agreed"), request, nil); err != nil {
			return fmt.Errorf("storing the migration's state: %w", err)
		}
		for _, i := range sent {
			delete(a.changes, i)
		}
		a.isNew = false
	}
	return nil
}
