package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/eventtopic"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// This file lets each service's user read and write its new topics. A grant names single topics,
// and covers only messages that the user could already consume or publish.

const (
	// writesMax is the number of an exchange's topics above which a publisher is assumed to use only
	// some of them.
	writesMax = 50
	// namesShown limits the names in one line, to keep it readable.
	namesShown = 10
)

// target is a topic to which an exchange's producers switch.
type target struct{ topic, key string }

func list(names []string) string {
	var quoted []string
	for _, name := range names[:min(len(names), namesShown)] {
		quoted = append(quoted, Quote(name))
	}
	if more := len(names) - len(quoted); more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(quoted, ", "), more)
	}
	return strings.Join(quoted, ", ")
}

// planReading grants a service's topics and group to its consumers, or names the choice.
func (p *planner) planReading(s *Service, topics []string) {
	if p.users == nil {
		return
	}
	able, isSure, blocked := p.readersOf(s.Name, topics)
	if p.budget.left < 0 {
		return
	}
	if blocked != nil {
		s.Advice = append(s.Advice, fmt.Sprintf("user %s may not read its topics; no grant is planned, because it could expose other messages", Quote(blocked.name)))
	}
	unknown := slices.DeleteFunc(slices.Clone(p.Queues[s.Name].Users), func(name string) bool { return p.users[name] != nil })
	if len(unknown) > 0 && topics[0] != s.Name {
		s.Advice = append(s.Advice, fmt.Sprintf("the broker stores no permission of its consumer %s; check that the login may read its topics", list(unknown)))
	}
	var choice []string
	for _, u := range able {
		missing := slices.DeleteFunc(slices.Clone(topics), func(name string) bool {
			if !u.read.isEverything && p.budget.spend(keepCost) {
				p.uses[use{u, name}] = true
			}
			return u.mayRead(access.KindTopic, name)
		})
		if !u.mayRead(access.KindGroup, s.Group) && (isSure || p.Queues[s.Name].Group != "") {
			p.grant(grant{u.name, "allow-read", "-group"}, s.Group)
		}
		if len(missing) > 0 && isSure {
			p.grant(grant{u.name, "allow-read", ""}, missing...)
		} else if len(missing) > 0 {
			choice = append(choice, u.name)
		}
	}
	if choice != nil {
		advice := fmt.Sprintf("several users may consume it; if its service runs as one of %s, give that USER permission first: %s",
			list(choice), p.command("permission allow-read", append([]string{"USER"}, topics...)))
		if p.budget.spend(len(advice) / 4) {
			s.Advice = append(s.Advice, advice)
		}
	}
}

// planRetrying grants a consumer group's user the topics that replace the queue's dead-lettering.
func (p *planner) planRetrying(s *Service, q *Queue) {
	if p.users == nil || s.Done || p.retryAdvice(q) == "" {
		return
	}
	users, isSure := p.consumersOf(s.Name)
	x, _ := q.deadLetterExchange()
	targets := p.retryTargets(s.Name, q)
	var needed []string
	for _, u := range users {
		for i := 0; i < len(targets) && !u.putsAll && p.budget.spend(1); i++ {
			if to := targets[i]; !u.mayWant(x, to, true) || p.mayPut(u, to.topic) {
				continue
			} else if isSure {
				p.grant(grant{u.name, "allow-write", ""}, to.topic)
			} else if !slices.Contains(needed, to.topic) {
				needed = append(needed, to.topic)
			}
		}
	}
	if needed != nil && p.budget.spend(printCost*len(needed)) {
		s.Advice = append(s.Advice, fmt.Sprintf("for that, give its USER permission first: %s", p.command("permission allow-write", append([]string{"USER"}, needed...))))
	}
}

// retryTargets returns the topics that get a queue's dead letters from a Kafka producer.
func (p *planner) retryTargets(name string, q *Queue) (all []target) {
	x, _ := q.deadLetterExchange()
	key, hasKey := q.deadLetterKey()
	if x == "" {
		return []target{{key, key}}
	}
	keys := []string{key}
	if !hasKey {
		keys = nil
		for _, b := range p.into[name] {
			keys = append(keys, p.addressOf(b).key)
		}
		if keys == nil || q.Addressed {
			keys = append(keys, name)
		}
	}
	for _, key := range keys {
		if !p.budget.spend(len(p.targets[x])) {
			return nil
		}
		if i := slices.IndexFunc(p.targets[x], func(to target) bool { return to.key == key }); i >= 0 && eventtopic.IsLiteral(key) {
			all = append(all, p.targets[x][i])
			continue
		}
		for _, to := range p.targets[x] {
			if eventtopic.Overlap(to.key, key) {
				all = append(all, to)
			}
		}
	}
	return all
}

// use records that a user's service may read a topic.
type use struct {
	user  *user
	topic string
}

// grant identifies a `polylog permission` subcommand and its user.
type grant struct{ user, verb, flag string }

func (p *planner) grant(g grant, names ...string) {
	if len(names) > 0 && p.budget.spend(printCost*len(names)) {
		p.grants[g] = append(p.grants[g], names...)
	}
}

// planGrants adds the publishers' grants, and appends all grants to the setup.
func (p *planner) planGrants() {
	if p.users == nil {
		return
	}
	produced := slices.DeleteFunc(sorted(p.targets), func(x string) bool { return p.forGroups[x] != nil })
	exchanges, seen, unsure := indexNames(produced), map[[2]string]bool{}, map[string][]string{}
	for _, from := range p.out.Publishers {
		seen[[2]string{from.User, from.Topic}] = true
	}
	for _, name := range sorted(p.users) {
		u := p.users[name]
		if u.putsAll {
			continue
		}
		for _, x := range exchanges.matching(u.write) {
			var missing, used []string
			for _, to := range p.targets[x] {
				isSeen := len(seen) > 0 && seen[[2]string{name, topic.KafkaName(to.topic)}]
				if p.budget.spend(1) && u.mayWant(x, to, isSeen) && !p.mayPut(u, to.topic) {
					missing = append(missing, to.topic)
					if isSeen {
						used = append(used, to.topic)
					}
				}
			}
			if len(missing) > writesMax {
				missing, unsure[x] = used, append(unsure[x], name)
			}
			p.grant(grant{name, "allow-write", ""}, missing...)
		}
	}
	for _, x := range sorted(unsure) {
		p.note("Exchange %s has many topics, and %s may publish to it. Give each USER permission for the topics that it needs: %s",
			Quote(x), list(unsure[x]), p.command("permission allow-write", []string{"USER", "TOPIC..."}))
	}
	p.noteAccidents()
	if p.budget.left < 0 {
		p.note("Permissions are NOT planned, because there are too many users and names to compare. 'polylog move' still warns about each consumer's user.")
		return
	}
	p.out.Setup = append(p.out.Setup, p.grantCommands()...)
}

// grantsOf returns the commands for the grants that plan makes, and keeps them out of the setup.
func (p *planner) grantsOf(plan func()) []Command {
	setup := p.grants
	defer func() { p.grants = setup }()
	p.grants = map[grant][]string{}
	plan()
	return p.grantCommands()
}

func (p *planner) grantCommands() []Command {
	all := []Command{}
	for _, g := range slices.SortedFunc(maps.Keys(p.grants), func(a, b grant) int {
		return cmp.Or(cmp.Compare(a.user, b.user), cmp.Compare(a.verb, b.verb), cmp.Compare(a.flag, b.flag))
	}) {
		for names := range slices.Chunk(slices.Compact(slices.Sorted(slices.Values(p.grants[g]))), writesMax) {
			c := p.command("permission "+g.verb, append([]string{g.user}, names...), strings.Fields(g.flag)...)
			all, p.subjects[&c[0]] = append(all, c), subject{user: g.user}
		}
	}
	return all
}

// mayWant reports whether the user's topic permission allows some of a topic's routing keys. The
// broker checks the key of each record, so a wildcard's topic exposes no other key.
func (u *user) mayWant(x string, to target, isSeen bool) bool {
	rule, isLimited := u.keys[x]
	if !isLimited || rule.write.matches(to.key) {
		return true
	}
	wildcard := strings.IndexAny(to.key, "*#")
	return wildcard >= 0 && rule.write.match != nil && (isSeen || strings.Contains(strings.ReplaceAll(rule.writeText, `\`, ""), to.key[:wildcard]))
}

// mayPut reports whether a user needs no grant to write to a topic. That includes a topic that an
// ACL denies, because no grant would help then.
func (p *planner) mayPut(u *user, name string) bool {
	v := u.judge(access.OperationWrite, access.KindTopic, name)
	return v.allowed || v.denied || p.Queues[name] == nil && u.write.matches(name)
}

// noteAccidents names the users whose patterns match a new topic that their services do not use.
func (p *planner) noteAccidents() {
	topics, exposed := indexNames(sorted(p.created)), []string(nil)
	for _, name := range sorted(p.users) {
		u := p.users[name]
		var read, refused, written []string
		if !u.read.isEverything {
			isBroad := u.read.isBroad()
			for _, t := range topics.matching(u.read) {
				switch {
				case p.uses[use{u, t}], isBroad && u.read.matches(p.holds[t].exchange):
				case p.isKeptFrom(u, t):
					refused = append(refused, t)
				default:
					read = append(read, t)
				}
			}
		}
		if !u.putsAll {
			written = slices.DeleteFunc(topics.matching(u.write), func(t string) bool {
				a := p.holds[t]
				return u.write.matches(a.exchange) || !u.mayWant(a.exchange, target{t, a.key}, false)
			})
		}
		const accident = "The %s permission of user %s also matches the new topic %s, probably by accident. %s"
		if read != nil {
			p.note(accident, "read", Quote(name), list(read), "Narrow it before the setup, or the user can read those messages.")
		}
		if refused != nil {
			p.note(accident, "read", Quote(name), list(refused), "Its topic permission or an ACL still keeps it out.")
		}
		if len(written) > 0 {
			p.note(accident, "write", Quote(name), list(written), "Narrow it before the setup, or the user can publish through that topic.")
		}
		if len(read)+len(written) > 0 {
			exposed = append(exposed, name)
		}
	}
	if exposed != nil {
		p.out.BeforeSetup = fmt.Sprintf("Before the setup, check the patterns of user %s. The notes list the new topics that they match.", list(exposed))
	}
}
