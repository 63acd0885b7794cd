package plan

import (
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// This file works out which users consume each queue, and what they may do. It follows the rules of
// package access, which needs a running broker.

type Users struct {
	Permissions    []access.Permission
	Topics         []access.TopicPermission
	ACLs           []access.ACL
	Administrators map[string]bool
}

type user struct {
	name        string
	read, write *pattern
	keys        map[string]keyRule // by exchange
	acls        *aclSet
	everyone    *aclSet
	putsAll     bool // the user may write to the default exchange, and therefore to every topic
}

type keyRule struct {
	read, write *pattern
	writeText   string
}

type aclSet struct {
	exact map[string][]access.ACL // by name
	broad []access.ACL
}

// indexUsers compiles the permissions, and finds each queue's possible consumers.
func (p *planner) indexUsers() {
	if p.Users == nil || len(p.Users.Permissions) == 0 {
		return
	}
	compiled := map[string]*pattern{}
	compile := func(text string) *pattern {
		if compiled[text] == nil {
			compiled[text] = p.budget.compile(text)
		}
		return compiled[text]
	}
	acls := indexACLs(p.Users.ACLs)
	p.users = map[string]*user{}
	for _, each := range p.Users.Permissions {
		u := &user{name: each.User, read: compile(each.Read), write: compile(each.Write), acls: acls[each.User], everyone: acls[access.Everyone]}
		p.users[u.name], u.putsAll = u, u.write.matches(access.DefaultExchange)
	}
	for _, each := range p.Users.Topics {
		u, x := p.users[each.User], p.Exchanges[each.Exchange]
		if x == nil || x.Type != exchange.Topic {
			continue
		}
		x.Restricted = true
		if u != nil {
			if u.keys == nil {
				u.keys = map[string]keyRule{}
			}
			write, read := each.Patterns()
			u.keys[each.Exchange] = keyRule{compile(read), compile(write), write}
		}
	}
	queues := indexNames(sorted(p.Queues))
	p.readers, p.uses, p.grants = map[string][]*user{}, map[use]bool{}, map[grant][]string{}
	for _, name := range sorted(p.users) {
		if u := p.users[name]; !u.read.isBroad() {
			for _, queue := range queues.matching(u.read) {
				p.readers[queue] = append(p.readers[queue], u)
			}
		} else if !p.Users.Administrators[name] {
			p.broadReaders = append(p.broadReaders, u)
		}
	}
}

func indexACLs(all []access.ACL) map[string]*aclSet {
	sets := map[string]*aclSet{}
	for _, a := range all {
		if sets[a.Principal] == nil {
			sets[a.Principal] = &aclSet{exact: map[string][]access.ACL{}}
		}
		if s := sets[a.Principal]; a.Prefixed || a.Name == access.Everyone {
			s.broad = append(s.broad, a)
		} else {
			s.exact[a.Name] = append(s.exact[a.Name], a)
		}
	}
	return sets
}

// verdict is the ACLs' decision for one operation on one name.
type verdict struct{ allowed, byName, denied bool }

func (u *user) judge(op access.Operation, kind access.Kind, name string) (v verdict) {
	for _, s := range []*aclSet{u.acls, u.everyone} {
		if s == nil {
			continue
		}
		known := name
		if kind == access.KindTopic {
			known = topic.KafkaName(name)
		}
		for _, list := range [][]access.ACL{s.exact[known], s.broad} {
			for i := 0; i < len(list) && u.read.budget.spend(1); i++ {
				a, isExact := &list[i], list[i].Name == known && !list[i].Prefixed
				covers := isExact || a.Prefixed && strings.HasPrefix(known, a.Name) || !a.Prefixed && a.Name == access.Everyone
				if covers && a.Kind == kind && (a.Operation == op || a.Operation == access.OperationAll) {
					v = verdict{v.allowed || !a.Deny, v.byName || !a.Deny && isExact, v.denied || a.Deny}
				}
			}
		}
	}
	return v
}

func (u *user) mayRead(kind access.Kind, name string) bool {
	v := u.judge(access.OperationRead, kind, name)
	return !v.denied && (v.allowed || u.read.matches(name))
}

// isKeptFrom reports whether no grant may let the user read a topic, because an ACL denies it, or
// the topic has keys outside the user's topic permission.
func (p *planner) isKeptFrom(u *user, name string) bool {
	a, isKnown := p.holds[name]
	if !isKnown { // the topic may hold messages that the user could never read
		return !u.mayRead(access.KindTopic, name)
	}
	v := u.judge(access.OperationRead, access.KindTopic, name)
	rule, isLimited := u.keys[a.exchange]
	return v.denied || isLimited && !v.byName && !rule.read.matches(a.key)
}

// consumersOf returns the users that currently consume from a queue. If there are none, it returns
// the users whose patterns name the queue specifically, or else the users that may read everything.
// isSure means that each of them is a consumer.
func (p *planner) consumersOf(name string) (all []*user, isSure bool) {
	if current := p.Queues[name].Users; len(current) > 0 {
		for _, each := range current {
			if u := p.users[each]; u != nil {
				all = append(all, u)
			}
		}
		return all, true
	}
	if all = p.readers[name]; all == nil {
		for _, u := range p.broadReaders {
			if u.read.matches(name) {
				all = append(all, u)
			}
		}
	}
	return all, len(all) == 1
}

// readersOf is like consumersOf, but omits the users that may not be granted one of the topics.
// blocked is such a user, if the queue's service would run as one.
func (p *planner) readersOf(queue string, topics []string) (able []*user, isSure bool, blocked *user) {
	all, isSure := p.consumersOf(queue)
	hasBroad := false
	for _, u := range all {
		if u.read.isEverything && hasBroad && !isSure { // such a user needs no grant, so one of them represents all
			continue
		}
		if !slices.ContainsFunc(topics, func(name string) bool { return p.isKeptFrom(u, name) }) {
			able, hasBroad = append(able, u), hasBroad || u.read.isEverything
		} else {
			blocked = u
		}
	}
	if !isSure && able != nil {
		blocked = nil
	}
	return able, isSure || len(able) == 1, blocked
}
