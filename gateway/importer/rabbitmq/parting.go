package rabbitmq

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/importer/sidebyside"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/tick"
)

// These steps finish a migration that has run with -both.

// runFinish implements -finish, whether or not the brokers were joined.
func (r *RabbitMQ) runFinish(ctx context.Context, began time.Time) (importer.Summary, error) {
	joined, err := r.dismantle(ctx)
	if err != nil {
		return nil, err
	}
	r.wasJoined = len(joined) > 0
	summary, err := r.runOneWay(ctx, began)
	if r.DryRun {
		return summary, err
	}
	if err == nil {
		r.forgetEmpty(ctx, joined)
		err = r.part(ctx, joined)
	}
	if err == nil {
		err = r.checkDepths(ctx)
	}
	if r.wasJoined && (err != nil || len(r.Left()) > 0) {
		r.Warn("the migration is NOT finished, and no messages are forwarded now; keep the source running, " +
			"and either fix the cause and run -finish again, or resume with -follow -both")
	}
	return summary, err
}

// findMigrated finds the source's vhosts that have migrated with -both. Importing their definitions
// again would restore the users, passwords and bindings that were replaced here.
func (r *RabbitMQ) findMigrated(ctx context.Context, file definitions) error {
	memories, err := r.recallMigrated(ctx)
	if err != nil || !r.Definitions {
		return err
	}
	r.migrated = slices.Sorted(maps.Keys(memories))
	for _, name := range r.migrated {
		r.Sayf("%s has migrated with -both, so its definitions and Polylog's users stay as they are; `polylog import forget` ends that", vhostObject(name))
	}
	r.Definitions = len(r.migrated) == 0 || slices.ContainsFunc(file.vhostNames(), func(v string) bool { return !slices.Contains(r.migrated, v) })
	return nil
}

// recallMigrated returns the node's memories of the source's vhosts that have migrated with -both.
func (r *RabbitMQ) recallMigrated(ctx context.Context) (map[string]*sidebyside.Memory, error) {
	if !r.Definitions {
		return nil, nil
	}
	var vhosts []struct{ Name string }
	err := r.ask(ctx, "vhosts", &vhosts)
	memories := map[string]*sidebyside.Memory{}
	for i := 0; i < len(vhosts) && err == nil; i++ {
		err = r.Persist(ctx, func() error {
			m, err := r.bridge.RecallMigrated(ctx, vhosts[i].Name)
			if m != nil {
				memories[vhosts[i].Name] = m
			}
			return err
		})
	}
	return memories, err
}

// withoutMigrated returns the definitions of the other vhosts, and those of their users that the
// node lacks.
func (r *RabbitMQ) withoutMigrated(ctx context.Context, file definitions) (definitions, error) {
	if len(r.migrated) == 0 {
		return file, nil
	}
	var here []struct{ Name string }
	if err := r.Get(ctx, "/api/users", &here); err != nil {
		return nil, err
	}
	file = maps.Clone(file)
	delete(file, "global_parameters")
	file.filterVhosts(func(name string) bool { return !slices.Contains(r.migrated, name) })
	isNeeded := map[string]bool{}
	for _, e := range file.entries("permissions") {
		isNeeded[e.User] = true
	}
	for _, u := range here {
		delete(isNeeded, u.Name)
	}
	file.filter("users", func(e entry) bool { return isNeeded[e.Name] })
	return file, nil
}

// dismantle removes the importer's own objects from the vhosts that were joined, and returns those
// vhosts. A rollback first returns their messages to the source.
func (r *RabbitMQ) dismantle(ctx context.Context) ([]string, error) {
	r.newBridge(channelsMax)
	joined, err := r.findJoined(ctx)
	if err != nil || len(joined) == 0 {
		return nil, err
	}
	if r.There == nil {
		if err := r.checkAvailable(ctx); err != nil {
			return nil, fmt.Errorf("nothing was finished: %w", err)
		}
	}
	// Each step covers all vhosts before the next begins, so that no check comes after a deletion.
	for _, step := range r.dismantlingSteps() {
		for _, vhost := range joined {
			if err := step(ctx, vhost); err != nil {
				return nil, unfinished(vhost, err)
			}
		}
	}
	return joined, nil
}

func unfinished(vhost string, cause error) error {
	return fmt.Errorf("nothing was finished: %s: %w", vhostObject(vhost), cause)
}

type vhostStep func(ctx context.Context, vhost string) error

func (r *RabbitMQ) dismantlingSteps() []vhostStep {
	drain := func(ctx context.Context, vhost string) error { return r.bridge.Drain(ctx, vhost, r.Patience) }
	switch isRollback := r.There != nil; {
	case isRollback && r.DryRun: // without checkRoutes, because Drain would copy the missing routes
		return []vhostStep{r.warnOfRollback, r.checkStreams}
	case isRollback: // a stream may be written to while the queues drain
		return []vhostStep{r.warnOfRollback, r.checkStreams, r.bridge.AwaitUnlocked, drain, r.checkStreams, r.checkRoutes, r.bridge.Dismantle}
	case r.DryRun:
		return []vhostStep{r.checkRoutes}
	}
	return []vhostStep{r.bridge.AwaitUnlocked, r.checkRoutes, r.bridge.Dismantle}
}

// findJoined returns the selected vhosts that are joined. A rollback fails if another selected
// vhost is finished, because its messages would stay here.
func (r *RabbitMQ) findJoined(ctx context.Context) (joined []string, err error) {
	var vhosts []struct{ Name string }
	if err := cmp.Or(r.ask(ctx, "vhosts", &vhosts), r.readTags(ctx)); err != nil {
		return nil, err
	}
	for _, v := range vhosts {
		if !r.Vhosts.Matches(v.Name) {
			continue
		}
		wasJoined, err := r.bridge.WasJoined(ctx, v.Name)
		if wasJoined {
			joined = append(joined, v.Name)
		} else if err == nil && r.There != nil {
			err = r.checkNotFinished(ctx, v.Name)
		}
		if err != nil {
			return nil, unfinished(v.Name, err)
		}
	}
	return joined, nil
}

// forgetEmpty removes a queue from the skipped objects if it was empty at the source and exists on
// only one broker. After the migration, nothing recreates or renews such a queue.
func (r *RabbitMQ) forgetEmpty(ctx context.Context, joined []string) {
	left, isGone := r.LeftObjects(), map[string]bool{}
	for key := range r.defined {
		q := &rabbitQueue{vhost: key[0], name: key[1]}
		why, hadMessages := left[q.object()], func(listed *rabbitQueue) bool { return listed.place() == q.place() }
		if why == nil || !slices.Contains(joined, q.vhost) || slices.ContainsFunc(r.queues, hadMessages) { // the summary keeps only these queues
			continue
		}
		_, err := r.bridge.There.Call(ctx, http.MethodGet, q.path()+"?disable_stats=true", nil)
		isOver := importer.HasStatus(err, http.StatusNotFound) // AMQP gives the same error for a queue whose node is down
		if err == nil && importer.HasStatus(why, http.StatusNotFound) {
			isOver = r.readLengths(ctx, []*rabbitQueue{q}, func(*rabbitQueue, error) { q.left = -1 }) == nil && q.left == 0
			if isOver {
				r.WarnOnce("%v is empty, and only the source has it; it is NOT declared here", q)
			}
		}
		isGone[q.object()] = isOver
	}
	r.TryAgain(func(object string) bool { return isGone[object] })
}

// connectionsLag is a little more than RabbitMQ's default collect_statistics_interval. Its list of
// connections can lack a client for that long.
const connectionsLag = 6 * time.Second

// part reports the clients that are still at the source. It finishes the migration of the vhosts
// that have none, and no skipped queue.
func (r *RabbitMQ) part(ctx context.Context, joined []string) error {
	if len(joined) == 0 {
		return nil
	}
	file, err := r.fetchDefinitions(ctx)
	if err != nil {
		return err
	}
	if r.source.Product != polylog {
		if err := tick.Sleep(ctx, connectionsLag); err != nil {
			return err
		}
	}
	var deserted []string
	for _, vhost := range joined {
		clients, err := r.bridge.Clients(ctx, vhost)
		if len(clients) > 0 { // RabbitMQ's list may still have a client that has just left
			if err = tick.Sleep(ctx, time.Second); err == nil {
				clients, err = r.bridge.Clients(ctx, vhost)
			}
		}
		if err != nil {
			r.Leave("the clients of "+vhostObject(vhost), fmt.Errorf("cannot check whether any remain at the source: %w", err))
			continue
		}
		var names []string
		for _, c := range clients {
			if link, is := strings.CutPrefix(c.Name, "Polylog link "); is {
				r.WarnOnce("if the link '%s' reads from the source, it gets NOTHING that is published at Polylog from now on; "+
					"replace it with `polylog topic bind` or a local link", link)
			}
			names = append(names, fmt.Sprintf("'%s' of user '%s' at %s", c.Name, c.User, c.Host))
		}
		if len(names) > 0 {
			r.Leave("the clients of "+vhostObject(vhost), fmt.Errorf("these are still at the source, and are now cut off from the others: %s; migrate or stop them", importer.SomeOf(names)))
			continue
		}
		if !r.hasLeftQueues(vhost) {
			deserted = append(deserted, vhost)
		}
	}
	// The waits above are long, and a migration whose source still gets messages must stay resumable.
	if err := cmp.Or(r.eachStream(ctx, r.checkCopied), r.checkDepths(ctx)); err != nil {
		return err
	}
	for _, vhost := range deserted {
		if err := r.checkRoutes(ctx, vhost); err != nil {
			return err
		}
		if err := cmp.Or(r.notePast(ctx, file, vhost), r.bridge.NotePast(ctx, vhost)); err != nil {
			return err
		}
		if err := r.bridge.Forget(ctx, vhost, true); err != nil {
			return err
		}
		r.Sayf("%s is no longer joined with the source", vhostObject(vhost))
	}
	return nil
}

func (r *RabbitMQ) hasLeftQueues(vhost string) bool {
	for key := range r.defined {
		if key[0] == vhost && (r.IsLeft(importapi.Object("queue", key[1], vhost)) || r.IsLeft(importapi.Object("stream", key[1], vhost))) {
			return true
		}
	}
	return false
}

// checkRoutes fails if the broker that stays lacks some of a vhost's queues or bindings.
func (r *RabbitMQ) checkRoutes(ctx context.Context, vhost string) error {
	uncopied, err := r.bridge.Uncopied(ctx, vhost, r.There != nil)
	if len(uncopied) == 0 {
		return err
	}
	has, lacks := "the source", "Polylog"
	if r.There != nil {
		has, lacks = lacks, has
	}
	for _, object := range uncopied {
		r.WarnOnce("only %s has the %s", has, object)
	}
	return fmt.Errorf("%[2]s would drop the messages for the queues and bindings that only %[1]s has; "+
		"keep both running, and resume with -follow -both to copy them, create them at %[2]s, or delete the unwanted ones at %[1]s", has, lacks)
}
