package kafka

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// aclState is the result of the last comparison of both sides' ACLs.
type aclState struct {
	source  map[access.ACL]bool // nil before the first copy
	failure error               // why the last round could not compare the ACLs

	groupAllows []access.ACL
	readAllows  map[string][]access.ACL // the ACLs that allow reading topics, by user
	userless    []access.ACL            // the allow ACLs whose user the node lacks
	refusing    []access.ACL            // see importapi.ACLsCompared
}

// newACLState leaves out the importer's own user, which needs no access to Polylog.
func newACLState(acls []access.ACL, node importapi.ACLsCompared, ownUser string) aclState {
	s := aclState{source: map[access.ACL]bool{}, readAllows: map[string][]access.ACL{}, refusing: node.Refusing}
	for _, a := range acls {
		s.source[a] = true
		if a.Deny || a.Principal == ownUser {
			continue
		}
		if _, isUnknown := slices.BinarySearch(node.UnknownUsers, a.Principal); isUnknown {
			s.userless = append(s.userless, a)
		}
		if a.Kind == access.KindGroup {
			s.groupAllows = append(s.groupAllows, a)
		} else if governs(a, access.OperationRead, access.KindTopic, a.Name) {
			s.readAllows[a.Principal] = append(s.readAllows[a.Principal], a)
		}
	}
	return s
}

func isWildcard(a access.ACL) bool { return a.Name == "*" && !a.Prefixed }

func governs(a access.ACL, operation access.Operation, kind access.Kind, name string) bool {
	return a.Kind == kind && (a.Name == name || isWildcard(a) || a.Prefixed && strings.HasPrefix(name, a.Name)) &&
		(a.Operation == operation || a.Operation == access.OperationAll || a.Deny && a.Operation == access.OperationDescribe)
}

// nameOrProbe returns a topic name that the ACL matches. For a prefix or wildcard, that is a
// made-up name.
func nameOrProbe(a access.ACL) string {
	switch {
	case isWildcard(a):
		return probeTopic
	case a.Prefixed:
		return a.Name + probeTopic
	}
	return a.Name
}

// topics returns a name or probe for each topic ACL. Denies are included, because a deny may be
// what hides a topic from the importer.
func (s *aclState) topics() (names []string) {
	for a := range s.source {
		if a.Kind == access.KindTopic {
			names = append(names, nameOrProbe(a))
		}
	}
	return names
}

// groups returns the groups that an allow ACL names literally.
func (s *aclState) groups() (names []string) {
	for a := range s.source {
		if a.Kind == access.KindGroup && !a.Deny && !a.Prefixed && !isWildcard(a) {
			names = append(names, a.Name)
		}
	}
	return names
}

// usersOf returns the users who may run a group that is known to read these topics, sorted. An ACL
// for all groups or all users counts only for the users who may read one of the topics.
func (s *aclState) usersOf(group string, topics []string) (users []string) {
	addIfReader := func(user string) {
		if len(topics) == 0 || s.readsAny(user, topics) || s.readsAny(access.Everyone, topics) {
			users = append(users, user)
		}
	}
	for _, a := range s.groupAllows {
		switch {
		case !governs(a, access.OperationRead, access.KindGroup, group):
		case a.Principal == access.Everyone:
			for user := range s.readAllows {
				addIfReader(user)
			}
		case isWildcard(a):
			addIfReader(a.Principal)
		default:
			users = append(users, a.Principal)
		}
	}
	slices.Sort(users)
	return slices.Compact(users)
}

func (s *aclState) readsAny(user string, topics []string) bool {
	return slices.ContainsFunc(s.readAllows[user], func(a access.ACL) bool {
		return slices.ContainsFunc(topics, func(name string) bool { return governs(a, access.OperationRead, access.KindTopic, name) })
	})
}

// readableBy returns the names or probes of the topics that the users may read.
func (s *aclState) readableBy(users []string) (names []string) {
	for _, user := range users {
		for _, a := range s.readAllows[user] {
			names = append(names, nameOrProbe(a))
		}
	}
	return names
}

// missingUser returns the blocker for the first relevant ACL whose user the node lacks, or "".
func (s *aclState) missingUser(isRelevant func(access.ACL) bool) string {
	if i := slices.IndexFunc(s.userless, isRelevant); i >= 0 {
		return fmt.Sprintf("%q has an ACL for it, and is not a user at Polylog; run `polylog user add`", s.userless[i].Principal)
	}
	return ""
}

// writeBlocker returns why Polylog may refuse a producer that the source accepts, or "".
func (s *aclState) writeBlocker(topic string) string {
	return cmp.Or(s.difference(access.OperationWrite, access.KindTopic, topic),
		s.missingUser(func(a access.ACL) bool { return governs(a, access.OperationWrite, access.KindTopic, topic) }))
}

// difference returns why Polylog's ACLs may refuse an operation that the source allows, or "".
func (s *aclState) difference(operation access.Operation, kind access.Kind, name string) string {
	if s.failure != nil {
		return fmt.Sprintf("the ACLs could not be compared: %.500s", s.failure)
	}
	for _, a := range s.refusing {
		switch {
		case !governs(a, operation, kind, name):
		case a.Deny:
			return fmt.Sprintf("only Polylog has the ACL (%v); delete it, or add it at the source", a)
		default:
			return fmt.Sprintf("Polylog lacks the ACL (%v); add it, or delete it at the source", a)
		}
	}
	return ""
}

// accessBlocker returns why a group's members could not read all their topics at Polylog, or "".
func (k *Kafka) accessBlocker(group string) string {
	if why := k.acls.difference(access.OperationRead, access.KindGroup, group); why != "" {
		return why
	}
	for _, name := range k.topicsOf(group) {
		if why := k.acls.difference(access.OperationRead, access.KindTopic, name); why != "" {
			return why
		}
	}
	if len(k.acls.userless) == 0 {
		return ""
	}
	users := k.acls.usersOf(group, k.topicsOf(group))
	return k.acls.missingUser(func(a access.ACL) bool {
		_, found := slices.BinarySearch(users, a.Principal)
		return found
	})
}
