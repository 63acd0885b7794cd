package rabbitmq

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/importer/sidebyside"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// accessFollower copies changes to the source's users, permissions and policies (rules.go) to the
// node, and compares both brokers in each round. It belongs to the goroutine that reads the
// source's definitions.
//
// The node remembers which values the source has had, so only a change at the source overwrites a
// rule here, even after a restart or -finish. It also remembers which rules both brokers have had,
// so that it can apply a deletion that happened while no importer ran.
type accessFollower struct {
	*RabbitMQ
	last    map[string]*rule // the source's rules that this process has handled, by path
	isSaved bool             // the node has stored the rules in last
	warned  map[string]bool  // the differences that the last round warned about

	others map[string]*sidebyside.Memory // of the migrated vhosts that this process leaves out

	backendsThere []string // see sourceBackends
	effective     effectiveState
}

type nodeRules struct {
	rules    map[string]*rule              // keyed by path
	isExempt map[string]bool               // the caller, and the users of the node's settings
	memories map[string]*sidebyside.Memory // for the vhosts that still exist unchanged at the source
	others   map[string]*sidebyside.Memory // see accessFollower
}

func (a *accessFollower) readNode(ctx context.Context) (*nodeRules, error) {
	var file definitions
	var caller struct{ Name string }
	var users []struct{ Name string }
	for path, answer := range map[string]any{"definitions": &file, "whoami": &caller, "users": &users} {
		if err := a.Get(ctx, "/api/"+path, answer); err != nil {
			return nil, err
		}
	}
	n := &nodeRules{rules: byPath(rulesOf(file)), isExempt: map[string]bool{}}
	for _, u := range users { // an export leaves out the users of the settings
		n.isExempt[u.Name] = !n.hasUser(u.Name)
	}
	n.isExempt[caller.Name] = true
	return n, nil
}

func (n *nodeRules) hasUser(name string) bool { return n.rules[userPath(name)] != nil }

// recall loads the node's memory of the rules. Call it after reading the source's definitions, so
// that a reset of the source is not mistaken for deletions.
func (a *accessFollower) recall(ctx context.Context) (*nodeRules, error) {
	n, err := a.readNode(ctx)
	if err != nil {
		return nil, err
	}
	n.memories, n.others = map[string]*sidebyside.Memory{}, a.others
	for _, name := range a.joins.names {
		if m, err := a.bridge.Recall(ctx, name); err != nil {
			return nil, err
		} else if m != nil {
			n.memories[name] = m
		}
	}
	return n, nil
}

// remembers looks up a rule in its vhost's memory. For a user, it searches the memories of all
// vhosts.
func (n *nodeRules) remembers(r *rule, has func(*sidebyside.Memory) bool) bool {
	for vhost, m := range n.memories {
		if (r.vhost == "" || r.vhost == vhost) && has(m) {
			return true
		}
	}
	return false
}

func (n *nodeRules) hadBoth(r *rule) bool {
	return n.remembers(r, func(m *sidebyside.Memory) bool { return m.HasName(r.at) })
}

// isOld reports whether the source's rule was seen before, which means that the node's current
// value is newer. A stream or a vhost that was deleted here during this migration counts as new,
// and is imported again.
func (n *nodeRules) isOld(r *rule) bool {
	for _, m := range n.others { // all vhosts share the users
		if r.at == userPath(r.user) && m.HasValue(r.value) {
			return true
		}
	}
	return n.remembers(r, func(m *sidebyside.Memory) bool { return m.HasValue(r.value) }) && (!r.isKept || n.rules[r.at] != nil || !n.hadBoth(r))
}

// choose returns the rules to write, except those of a user that the node does not have and will
// not get.
func (n *nodeRules) choose(rules []*rule, isNews func(*rule) bool) (chosen []*rule) {
	comes := map[string]bool{}
	for _, r := range rules {
		if isNews(r) && !n.isExempt[r.user] && (r.user == "" || r.at == userPath(r.user) || comes[r.user] || n.hasUser(r.user)) {
			chosen, comes[r.user] = append(chosen, r), true
		}
	}
	return chosen
}

// catchUp deletes what the source has deleted while no importer was running.
func (a *accessFollower) catchUp(ctx context.Context, file definitions) error {
	if !a.Definitions || a.DryRun {
		return nil
	}
	n, err := a.recall(ctx)
	if err != nil {
		return err
	}
	return a.removeGone(ctx, n, byPath(rulesOf(file)))
}

// withoutOld removes from the initial definitions everything that would overwrite newer state. It
// also removes the topology, which package sidebyside mirrors. Only the streams that the node lacks
// are kept, with their bindings.
func (a *accessFollower) withoutOld(ctx context.Context, file definitions) error {
	n, err := a.recall(ctx)
	if err != nil {
		return err
	}
	rules, isOld := rulesOf(file), map[string]bool{}
	news := byPath(n.choose(rules, func(r *rule) bool { return !n.isOld(r) }))
	streams := &newcomers{RabbitMQ: a.RabbitMQ, taken: map[place]bool{}}
	for _, r := range rules {
		switch {
		case r.section != "queues":
			isOld[string(r.entry)] = isOld[string(r.entry)] || news[r.at] == nil && !n.isExempt[r.user]
		case news[r.at] != nil && n.rules[r.at] == nil && slices.Contains(a.joins.names, r.vhost):
			streams.taken[place{"queue", r.vhost, r.fields.text("name")}] = true
		}
	}
	for section, entries := range streams.topology(file) {
		if entries != nil {
			file[section] = entries
		}
	}
	for _, k := range ruleKinds {
		var entries []json.RawMessage
		if json.Unmarshal(file[k.section], &entries) == nil {
			file[k.section], _ = json.Marshal(slices.DeleteFunc(entries, func(raw json.RawMessage) bool { return isOld[string(raw)] })) // the entries are valid JSON
		}
	}
	a.last = byPath(rulesOf(file))
	for _, r := range rules { // these rules may be deleted at the source before the first round
		if n.rules[r.at] != nil && n.isOld(r) {
			a.last[r.at] = r
		}
	}
	return nil
}

// follow runs one round. It also starts migrating the source's new vhosts, and passes the
// comparison to the bridge.
func (a *accessFollower) follow(ctx context.Context, file definitions, began time.Time) error {
	rules := rulesOf(file)
	if err := a.copyChanges(ctx, rules); err != nil {
		return err
	}
	before := len(a.joins.names)
	_, err := a.checkVhosts(ctx, file)
	a.join(ctx, a.joins.names[before:])
	a.isSaved = a.isSaved && before == len(a.joins.names)
	if err != nil {
		return err
	}
	n, err := a.readNode(ctx)
	if err != nil {
		return err
	}
	external, err := a.readExternalUsers(ctx, n)
	if err != nil {
		return err
	}
	effective, err := a.compareEffective(ctx, file, n, rules)
	if err != nil {
		return err
	}
	differences, lockouts, upstream := a.compare(n, rules), a.lockouts(n, rules), file.upstream().ofExchanges()
	omitted, carrier := a.omitted(), a.carrier()
	for _, vhost := range a.joins.names {
		c := sidebyside.Comparison{Began: began, Differences: differences[vhost], Lockouts: lockouts[vhost], Upstream: upstream[vhost]}
		c.Shovels, c.Omitted = a.inventory.shovels[vhost], omissionsFor(omitted, vhost, carrier)
		c.WhyLockedOut = func(user string) string { return external.whyLockedOut(vhost, user) }
		c.LimitOn, c.Effective = limitsIn(rules, vhost), effective[vhost]
		c.WhyCertificateFails = external.whyCertificateFails
		a.judgeStreams(&c, rules, vhost)
		a.bridge.NoteComparison(vhost, c)
	}
	return a.readTags(ctx)
}

func (a *accessFollower) copyChanges(ctx context.Context, rules []*rule) error {
	isChanged := func(r *rule) bool { return a.last[r.at] == nil || a.last[r.at].value != r.value }
	if !a.Definitions || a.isSaved && len(rules) == len(a.last) && !slices.ContainsFunc(rules, isChanged) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, definitionsTimeout)
	defer cancel()
	n, err := a.recall(ctx)
	if err != nil {
		return err
	}
	if len(n.memories) == 0 {
		a.WarnOnce("the source was reset, so its users and policies are no longer followed")
		return nil
	}
	news := n.choose(rules, func(r *rule) bool { return r.section != "queues" && isChanged(r) && !n.isOld(r) })
	for _, r := range news {
		if mine := n.rules[r.at]; r.user != "" && a.last[r.at] == nil && mine != nil && !mine.isLike(r) {
			a.WarnOnce("the source's new %v REPLACES Polylog's; give the Polylog clients that used it another user", r)
		}
	}
	if err := a.write(ctx, news); err != nil {
		return err
	}
	now := byPath(rules)
	if err := a.removeGone(ctx, n, now); err != nil {
		return err
	}
	a.last, a.isSaved = now, false
	written, err := a.readNode(ctx)
	if err != nil {
		return err
	}
	// The caller's own password was not copied. An importer that runs as another user must still copy
	// it.
	rules = slices.DeleteFunc(slices.Clone(rules), func(r *rule) bool { return r.user != "" && r.user == a.Node.User })
	isSaved := true
	for vhost, m := range n.memories {
		is, err := remember(ctx, m, vhost, rules, written.rules)
		if err != nil {
			return err
		}
		isSaved = isSaved && is
	}
	a.isSaved = isSaved
	return nil
}

// remember stores a vhost's rules at the node. A rule that the node lacks keeps its earlier entry,
// and one that differs between the brokers is not marked as agreed. A user belongs to the vhosts in
// which it has permissions, or to all if it has none.
func remember(ctx context.Context, m *sidebyside.Memory, vhost string, rules []*rule, here map[string]*rule) (isSaved bool, err error) {
	isElsewhere := map[string]bool{}
	for _, r := range rules {
		if r.section == "permissions" {
			was, has := isElsewhere[r.user]
			isElsewhere[r.user] = (was || !has) && r.vhost != vhost
		}
	}
	for _, r := range rules {
		mine := here[r.at]
		if r.vhost != vhost && (r.vhost != "" || isElsewhere[r.user]) {
			continue
		}
		if mine != nil && mine.isLike(r) || m.HasName(r.at) {
			m.KeepName(r.at)
		}
		if mine != nil || m.HasValue(r.value) {
			m.KeepValue(r.value)
		}
	}
	return m.Save(ctx)
}

// notePast stores the source's rules at the node when a migration ends.
func (r *RabbitMQ) notePast(ctx context.Context, file definitions, vhost string) error {
	m, err := r.bridge.Recall(ctx, vhost)
	if m != nil {
		rules := rulesOf(file)
		_, err = remember(ctx, m, vhost, rules, byPath(rules))
	}
	return err
}

func (a *accessFollower) write(ctx context.Context, rules []*rule) error {
	sections := map[string][]json.RawMessage{}
	var vhosts []string
	for _, r := range rules {
		if r.limit == "" {
			sections[r.section] = append(sections[r.section], r.entry)
		}
		if r.section == "vhosts" {
			vhosts = append(vhosts, r.vhost)
		}
	}
	if err := a.createVhosts(ctx, vhosts); err != nil {
		return err
	}
	if body, _ := json.Marshal(sections); len(sections) > 0 { // the entries are valid JSON
		if err := a.postDefinitions(ctx, body, false); err != nil {
			return err
		}
	}
	for _, r := range rules {
		if body, _ := json.Marshal(r.fields); r.limit != "" {
			if _, err := a.Call(ctx, http.MethodPut, r.at, body); err != nil && !importer.IsPermanent(err) { // compare reports a rejected rule
				return err
			}
		}
	}
	return nil
}

// removeGone deletes the rules that both sides have had, and that the source lacks now. It keeps
// the rules of a vhost that was deleted or recreated at the source, because that vhost's queues
// stay here.
func (a *accessFollower) removeGone(ctx context.Context, n *nodeRules, now map[string]*rule) error {
	var again map[string]*rule
	for at, r := range n.rules {
		if a.isTenant && (r.user != "" || r.section == "parameters" && a.last[at] == nil) { // the rule may only be hidden from this user
			continue
		}
		isIntact := r.vhost == "" || n.memories[r.vhost] != nil && now[vhostPath(r.vhost)] != nil
		if now[at] != nil || r.isKept || n.isExempt[r.user] || !isIntact || !n.hadBoth(r) && (a.last[at] == nil || !a.last[at].isLike(r)) {
			continue
		}
		if again == nil { // another importer may have applied a newer reading
			file, err := a.fetchDefinitions(ctx)
			if err != nil {
				return err
			}
			again = byPath(rulesOf(file))
		}
		if again[at] != nil {
			continue
		}
		switch _, err := a.Call(ctx, http.MethodDelete, at, nil); {
		case err == nil:
			a.Sayf("deleted from the %s here, as at the source: %v", r.section, r.id())
		case !importer.IsPermanent(err):
			return err
		case !importer.HasStatus(err, http.StatusNotFound):
			a.WarnOnce("%v is gone from the source's %s, and STAYS here: %v", r.id(), r.section, err)
		}
	}
	return nil
}

var errRuleMissing, errRuleDiffers = errors.New("only the source has it; add it here, or delete it there"),
	errors.New("it is not the same here as at the source; make them equal")

// compare returns the source's rules that differ at the node, by vhost. A user counts in each vhost
// in which it has permissions.
func (a *accessFollower) compare(n *nodeRules, rules []*rule) map[string][]sidebyside.Difference {
	vhostsOf := map[string][]string{}
	for _, r := range rules {
		if r.section == "permissions" {
			vhostsOf[r.user] = append(vhostsOf[r.user], r.vhost)
		}
	}
	all, warned := map[string][]sidebyside.Difference{}, map[string]bool{}
	for _, r := range rules {
		if r.section == "permissions" && r.user == a.User {
			const blocker = "the command's user may not read it, or write to it, at the source; give that user all permissions"
			all[r.vhost] = append(all[r.vhost], sidebyside.Difference{Object: r.String(), Concerns: r.forbidder(), Blocker: blocker})
		}
		mine, why := n.rules[r.at], errRuleDiffers
		if r.isKept || n.isExempt[r.user] || r.user == access.GuestName || mine != nil && mine.isLike(r) {
			continue
		} else if mine == nil {
			why = errRuleMissing
		}
		d := sidebyside.Difference{Object: r.String(), Reason: why.Error()}
		if r.isPolicy() {
			there, here := r.matcher(), mine.matcher()
			d.Concerns = func(queue string) bool { return there(queue) || here(queue) }
			d.Feeds = append(r.feeds(), mine.feeds()...)
		}
		if !a.Definitions { // the operator manages the rules, so a differing policy blocks only its own queues
			d.Reason = ""
			all[r.vhost] = append(all[r.vhost], d)
			continue
		}
		for _, vhost := range vhostsOf[r.user] {
			if r.vhost == "" {
				all[vhost] = append(all[vhost], d)
			}
		}
		all[r.vhost] = append(all[r.vhost], d)
		warned[r.at] = true
		if !a.warned[r.at] {
			a.Warn(d.Object + ": " + d.Reason)
		}
	}
	atSource := byPath(rules)
	for _, at := range slices.Sorted(maps.Keys(n.rules)) {
		if r := n.rules[at]; r.isPolicy() && atSource[at] == nil {
			all[r.vhost] = append(all[r.vhost], sidebyside.Difference{Object: r.String(), Concerns: r.affectedQueues(rules), Feeds: r.feeds()})
		} else if r.section == "topic_permissions" && atSource[at] == nil && atSource[userPath(r.user)] != nil && a.Definitions {
			const reason = "only this side has it, so a client that moves may be refused; add it at the source, or delete it here"
			all[r.vhost] = append(all[r.vhost], sidebyside.Difference{Object: r.String(), Reason: reason})
		}
	}
	a.warned = warned
	return all
}
