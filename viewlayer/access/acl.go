package access

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Operation is Kafka's name for what an ACL allows or denies.
type Operation string

// The operations.
const (
	OperationAll             Operation = "All"
	OperationRead            Operation = "Read"
	OperationWrite           Operation = "Write"
	OperationCreate          Operation = "Create"
	OperationDelete          Operation = "Delete"
	OperationAlter           Operation = "Alter"
	OperationDescribe        Operation = "Describe"
	OperationClusterAction   Operation = "ClusterAction"
	OperationDescribeConfigs Operation = "DescribeConfigs"
	OperationAlterConfigs    Operation = "AlterConfigs"
	OperationIdempotentWrite Operation = "IdempotentWrite"
)

// effect holds the rights that an ACL allows, and those that it denies.
type effect struct{ allows, denies Right }

// operations holds Kafka's meaning of each operation. A deny also closes the ways by which AMQP
// would reach the same messages.
var operations = map[Operation]effect{
	OperationAll:             {allRights &^ Bind, allRights},
	OperationRead:            {Read | Describe, Read | Take},
	OperationWrite:           {Put | Describe, Put | Bind},
	OperationCreate:          {Create, Create},
	OperationDelete:          {Delete | Take | Describe, Delete | Take},
	OperationAlter:           {Alter | Describe, Alter},
	OperationAlterConfigs:    {AlterConfigs | DescribeConfigs, AlterConfigs},
	OperationDescribe:        {Describe, Describe},
	OperationDescribeConfigs: {DescribeConfigs, DescribeConfigs},
	OperationClusterAction:   {ClusterAction, ClusterAction},
	OperationIdempotentWrite: {IdempotentWrite, IdempotentWrite},
}

// paired returns rights as they were before revision 4, when Alter and AlterConfigs were one right,
// and so were Describe and DescribeConfigs.
func paired(rights Right) Right {
	for _, pair := range []Right{Alter | AlterConfigs, Describe | DescribeConfigs} {
		if rights&pair != 0 {
			rights |= pair
		}
	}
	return rights
}

// ACL is Kafka's view of a grant.
type ACL struct {
	Vhost     string    `json:"vhost"`
	Principal string    `json:"principal"` // without "User:"; may be Everyone or AnonymousName
	Host      string    `json:"host"`      // an IP address in its usual form, or "*"
	Kind      Kind      `json:"kind"`      // any but KindExchange
	Name      string    `json:"name"`      // as Kafka clients know the resource; "*" for all, unless Prefixed
	Prefixed  bool      `json:"prefixed,omitempty"`
	Operation Operation `json:"operation"`
	Deny      bool      `json:"deny,omitempty"`
}

// Check reports what would keep the ACL out of the table. The error is an *InvalidError.
func (a ACL) Check() error {
	_, known := operations[a.Operation]
	switch {
	case !known:
		return invalid("the operation %s is unknown", quote(string(a.Operation)))
	case !slices.Contains([]Kind{KindTopic, KindGroup, KindTransactionalID, KindCluster}, a.Kind):
		return invalid("no ACL can be set on a resource of the kind %s", quote(string(a.Kind)))
	case a.Kind == KindCluster && (a.Name != ClusterName || a.Prefixed):
		return invalid("the cluster resource must be named %s", ClusterName)
	}
	return cmp.Or(checkName("vhost", a.Vhost), checkName("principal", a.Principal),
		checkName("host", a.Host), checkName("resource", a.Name))
}

func (a ACL) String() string {
	verb, pattern := "allow", ""
	if a.Deny {
		verb = "deny"
	}
	if a.Prefixed {
		pattern = " with the prefix"
	}
	return fmt.Sprintf("%s %s from %s to %s %s%s %s in vhost %s",
		verb, quote(a.Principal), quote(a.Host), a.Operation, a.Kind, pattern, quote(a.Name), quote(a.Vhost))
}

type aclRow struct {
	ACL
	// Exact is missing in rows from before revision 4, which keep their paired rights. It is no part
	// of the key, so that an earlier release can still delete the row.
	Exact bool `json:"exact,omitempty"`
	// OfUser is set if the row was made as a WriteRight or ReadRight, and so is deleted with its
	// user. It is no part of the key either, and an earlier release ignores it.
	OfUser bool `json:"of_user,omitempty"`

	effect effect
}

func (a *aclRow) holder() holder { return holder{a.Principal, a.Vhost} }

func (a *aclRow) prepare() error {
	a.effect = operations[a.Operation]
	if !a.Exact {
		a.effect = effect{paired(a.effect.allows), paired(a.effect.denies)}
	}
	return a.Check()
}

func (a *ACL) key() string {
	sum := sha256.Sum256(encode(a))
	return aclPrefix + string(sum[:])
}

// aclIndex finds the ACLs of a resource in time that does not grow with their number.
type aclIndex struct {
	byPattern        map[aclPattern][]*aclRow
	prefixed, denies int
	allowsByHost     map[string]int
}

type aclPattern struct {
	kind     Kind
	name     string
	prefixed bool
}

func (a *aclRow) index(g *grants, add bool) {
	x, pattern, step := &g.acls, aclPattern{a.Kind, a.Name, a.Prefixed}, 1
	if x.byPattern == nil {
		x.byPattern, x.allowsByHost = map[aclPattern][]*aclRow{}, map[string]int{}
	}
	if add {
		x.byPattern[pattern] = append(x.byPattern[pattern], a)
	} else {
		step = -1
		x.byPattern[pattern] = slices.DeleteFunc(x.byPattern[pattern], func(b *aclRow) bool { return a == b })
		if len(x.byPattern[pattern]) == 0 {
			delete(x.byPattern, pattern)
		}
	}
	if a.Prefixed {
		x.prefixed += step
	}
	if a.Deny {
		x.denies += step
	} else if x.allowsByHost[a.Host] += step; x.allowsByHost[a.Host] == 0 {
		delete(x.allowsByHost, a.Host)
	}
}

// allowsAny reports whether some ACL allows something to a client from the host.
func (x *aclIndex) allowsAny(host string) bool {
	return x.allowsByHost[Everyone] > 0 || x.allowsByHost[host] > 0
}

// aclVerdict is what the ACLs say of one resource.
type aclVerdict struct {
	allowed, denied Right
	byName          Right // allowed by an ACL that has the resource's whole name
}

// judge adds what the ACLs say of a resource to the verdict.
func (x *aclIndex) judge(v *aclVerdict, r Resource, host string) {
	if len(x.byPattern) == 0 {
		return
	}
	name := r.Name
	if r.Kind == KindTopic {
		name = topic.KafkaName(name)
	}
	v.byName |= x.add(v, aclPattern{r.Kind, name, false}, host)
	x.add(v, aclPattern{r.Kind, Everyone, false}, host)
	for n := min(len(name), nameMax); n > 0 && x.prefixed > 0; n-- {
		x.add(v, aclPattern{r.Kind, name[:n], true}, host)
	}
}

func (x *aclIndex) add(v *aclVerdict, p aclPattern, host string) (allowed Right) {
	for _, a := range x.byPattern[p] {
		switch {
		case a.Host != Everyone && a.Host != host:
		case a.Deny:
			v.denied |= a.effect.denies
		default:
			allowed |= a.effect.allows
		}
	}
	v.allowed |= allowed
	return allowed
}

// ACLs returns the ACLs of a vhost that match accepts. The function must not call the table.
func (t *Table) ACLs(vhost string, match func(ACL) bool) (list []ACL) {
	t.read(func(r *rows) { list = r.acls(vhost, match) })
	return list
}

func (r *rows) acls(vhost string, match func(ACL) bool) (list []ACL) {
	for _, principal := range sortedKeys(r.held) {
		r.of(principal, vhost).keys.Scan(func(key string) bool {
			if a, is := r.byKey[key].(*aclRow); is && match(a.ACL) {
				list = append(list, a.ACL)
			}
			return true
		})
	}
	return list
}

// AddACLs adds all of the ACLs or none. As in Kafka, their principals need not exist.
func (t *Table) AddACLs(ctx context.Context, by string, acls []ACL) error {
	return t.change(ctx, by, func(e *edit) error {
		for _, a := range acls {
			if err := a.Check(); err != nil {
				return err
			}
			if !t.hasVhost(e.rows, a.Vhost) {
				return &NotFoundError{"vhost", a.Vhost}
			}
			if key := a.key(); e.rows.byKey[key] == nil && e.values[key] == nil {
				e.put(key, aclRow{ACL: a, Exact: true})
				e.say("acl.create", a.Vhost, a.Principal, "added the ACL: %v", a)
			}
		}
		return nil
	})
}

// DeleteACLs deletes the ACLs of a vhost that match accepts, and returns them. The function must
// not call the table.
func (t *Table) DeleteACLs(ctx context.Context, by, vhost string, match func(ACL) bool) (deleted []ACL, err error) {
	err = t.change(ctx, by, func(e *edit) error {
		deleted = e.rows.acls(vhost, match)
		for _, a := range deleted {
			e.remove(a.key())
			e.say("acl.delete", a.Vhost, a.Principal, "deleted the ACL: %v", a)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return deleted, nil
}
