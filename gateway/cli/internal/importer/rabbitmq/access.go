package rabbitmq

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/polylog-broker/polylog/gateway/cli/internal/importer"
)

// accessSections are the parts of the definitions that follow the source while the sides are
// joined.
var accessSections = []string{"vhosts", "users", "permissions", "topic_permissions", "policies", "parameters"}

// accessFollower repeats here what is changed in the source's users, permissions and policies. It
// belongs to the goroutine that reads the source's definitions.
type accessFollower struct {
	*RabbitMQ
	last definitions // as the node has them
}

func (r *RabbitMQ) newAccessFollower(file definitions) *accessFollower {
	return &accessFollower{r, accessOf(file)}
}

func accessOf(file definitions) definitions {
	part := definitions{}
	for _, section := range accessSections {
		if file[section] != nil {
			part[section] = file[section]
		}
	}
	return part
}

// follow also joins the source's new vhosts.
func (a *accessFollower) follow(ctx context.Context, file definitions) error {
	if err := a.copyChanges(ctx, accessOf(file)); err != nil {
		return err
	}
	before := len(a.joins.names)
	_, err := a.checkVhosts(ctx, file)
	a.join(ctx, a.joins.names[before:])
	return err
}

func (a *accessFollower) copyChanges(ctx context.Context, now definitions) error {
	if !a.Definitions || maps.EqualFunc(now, a.last, slices.Equal[json.RawMessage]) {
		return nil
	}
	// This follows the reading of the definitions, so a reset cannot pass for deletions.
	var intact []string
	for _, name := range a.joins.names {
		if is, err := a.bridge.IsIntact(ctx, name); err != nil {
			return err
		} else if is {
			intact = append(intact, name)
		}
	}
	if len(intact) == 0 {
		a.WarnOnce("the source was reset, so its users and policies are no longer followed")
		return nil
	}
	var caller struct{ Name string }
	if err := a.Get(ctx, "/api/whoami", &caller); err != nil {
		return err
	}
	changed := definitions{}
	for section := range now {
		var before, entries []json.RawMessage
		_ = cmp.Or(json.Unmarshal(a.last[section], &before), json.Unmarshal(now[section], &entries)) // an absent section has none
		isOld := map[string]bool{}
		for _, raw := range before {
			isOld[string(raw)] = true
		}
		if entries = slices.DeleteFunc(entries, func(raw json.RawMessage) bool { return isOld[string(raw)] }); len(entries) > 0 {
			changed[section], _ = json.Marshal(entries) // they are valid JSON
		}
	}
	a.withoutCaller(changed, caller.Name)
	ctx, cancel := context.WithTimeout(ctx, definitionsTimeout)
	defer cancel()
	if err := a.createVhosts(ctx, changed.vhostNames()); err != nil {
		return err
	}
	if body, _ := json.Marshal(changed); len(changed) > 0 {
		if err := a.postDefinitions(ctx, body, false); err != nil {
			return err
		}
	}
	if err := a.removeGone(ctx, now, intact, caller.Name); err != nil {
		return err
	}
	a.last = now
	return nil
}

// removeGone deletes the users, permissions and policies that the source had at the last look. It
// spares those of a vhost that is gone or was created again, whose queues stay here.
func (a *accessFollower) removeGone(ctx context.Context, now definitions, intact []string, caller string) error {
	vhosts := slices.DeleteFunc(now.vhostNames(), func(name string) bool { return !slices.Contains(intact, name) })
	for _, section := range []string{"users", "permissions", "policies"} {
		stays := map[identity]bool{}
		for _, id := range now.identities(section) {
			stays[id] = true
		}
		for _, id := range a.last.identities(section) {
			name, path := cmp.Or(id.User, id.Name), "/api/"+section+"/"
			if stays[id] || section != "policies" && name == caller || id.Vhost != "" && !slices.Contains(vhosts, id.Vhost) {
				continue
			}
			if id.Vhost != "" {
				path += url.PathEscape(id.Vhost) + "/"
			}
			switch _, err := a.Call(ctx, http.MethodDelete, path+url.PathEscape(name), nil); {
			case err == nil:
				a.Sayf("deleted from the %s here, as at the source: %v", section, id)
			case !importer.IsLasting(err):
				return err
			case !importer.HasStatus(err, http.StatusNotFound):
				a.WarnOnce("%v is gone from the source's %s, and STAYS here: %v", id, section, err)
			}
		}
	}
	return nil
}

// onlyStreams takes the other queues out of the file, with the bindings and exchanges that lead to
// no stream. The file would bring back what was deleted here while the command did not run.
func (r *RabbitMQ) onlyStreams(file definitions) {
	n := &newcomers{taken: map[place]bool{}}
	for _, q := range r.queues {
		n.taken[q.place()] = true
	}
	for section, entries := range n.topology(file) {
		if entries != nil {
			file[section] = entries
		}
	}
}
