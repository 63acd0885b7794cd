package kafka

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// need is the authorization check that a request must pass before its handler runs. Its error
// rejects the whole request, in the request's own format.
type need func(*call) error

// noLogin is for the requests by which a client logs in (see isLoginRequest).
func noLogin(*call) error { return nil }

// anyLogin is for requests that reveal and change nothing inside a vhost.
func anyLogin(*call) error { return nil }

// perItem is for requests whose handler checks each topic, group, transactional id or user.
func perItem(*call) error { return nil }

// onGroup requires a permission on the group in the request's Group field.
func onGroup(right access.Right) need {
	return func(c *call) error { return c.conn.allowGroup(right, c.field("Group")) }
}

// onTransaction requires the permission to use the request's transactional id.
func onTransaction(c *call) error {
	return c.conn.allowTransaction(access.Put, c.field("TransactionalID"))
}

func onTransactionAndGroup(c *call) error {
	if err := onTransaction(c); err != nil {
		return err
	}
	return onGroup(access.Read)(c)
}

// onCluster requires a permission on the whole broker.
func onCluster(right access.Right) need {
	return func(c *call) error { return c.conn.principal().Allow(right, access.Cluster()) }
}

func (c *call) field(name string) string {
	return reflect.ValueOf(c.req).Elem().FieldByName(name).String()
}

func (c *connection) allowGroup(right access.Right, name string) error {
	return c.principal().Allow(right, access.Group(name))
}

func (c *connection) allowTransaction(right access.Right, id string) error {
	return c.principal().Allow(right, access.TransactionalID(id))
}

// isDenied reports whether err says that the client lacks a permission.
func isDenied(err error) bool {
	_, denied := errors.AsType[*access.RefusedError](err)
	return denied
}

// deniedCode returns the code for a missing permission on a kind of resource.
func deniedCode(kind access.Kind) int16 {
	switch kind {
	case access.KindGroup:
		return codeGroupAuthorizationFailed
	case access.KindTransactionalID:
		return codeTransactionalIDAuthorizationFailed
	case access.KindCluster:
		return codeClusterAuthorizationFailed
	}
	return codeTopicAuthorizationFailed
}

// deniedMessage returns the text of a permission error for Kafka clients. It omits the resource's
// name, and whether a topic is a queue, because the client may not be allowed to know either.
func deniedMessage(e *access.RefusedError) string {
	text := fmt.Sprintf("user '%s' lacks the right to %v on the %s", e.User, e.Right, e.Resource.Kind)
	if e.Advice != "" && !strings.HasSuffix(e.Advice, "lacks the right "+e.Right.String()) {
		text += "; " + e.Advice
	}
	return text
}

// routingRefusal is a permission error from routing a record through route.exchange. Its text names
// the key, because the client does have the permission on the topic that it produced to.
type routingRefusal struct{ error }

func (e routingRefusal) Error() string { return "route.exchange: " + e.error.Error() }
func (e routingRefusal) Unwrap() error { return e.error }

// asProducer returns a context in which records are routed with the client's permissions.
func (c *connection) asProducer(ctx context.Context) context.Context {
	return exchange.WithProducer(ctx, c.principal())
}

func (p *produced) checker(now int64) func(index, timestamp int64, rec record.Record) error {
	opts, rules, from := &p.call.server.opts, p.Checker(now), publish.Producer{Impersonator: true}
	if opts.Logins != nil {
		who := p.call.conn.principal()
		if router, routes := opts.Router.(*exchange.Router); routes {
			rules = router.CheckingPartitionKeys(who, p.Topic, int(p.Partition), rules)
		}
		from = publish.Producer{User: who.Name(), Impersonator: who.HasTag(access.TagImpersonator)}
	}
	return p.CheckingClaims(from, rules)
}

// operationRights holds the permission that each of Kafka's operations needs.
var operationRights = map[kmsg.ACLOperation]access.Right{
	kmsg.ACLOperationRead: access.Read, kmsg.ACLOperationWrite: access.Put, kmsg.ACLOperationCreate: access.Create,
	kmsg.ACLOperationDelete: access.Delete, kmsg.ACLOperationAlter: access.Alter, kmsg.ACLOperationAlterConfigs: access.AlterConfigs,
	kmsg.ACLOperationDescribe: access.Describe, kmsg.ACLOperationDescribeConfigs: access.DescribeConfigs,
	kmsg.ACLOperationClusterAction: access.ClusterAction, kmsg.ACLOperationIdempotentWrite: access.IdempotentWrite,
}

// These are the operations that Kafka reports for each kind of resource.
const (
	describingRights = access.Describe | access.DescribeConfigs
	groupRights      = describingRights | access.Read | access.Delete | access.AlterConfigs
	topicRights      = groupRights | access.Put | access.Create | access.Alter
	clusterRights    = describingRights | access.Create | access.ClusterAction | access.IdempotentWrite
)

// operations returns what the client may do with a resource, as bits numbered by the operations'
// codes (KIP-430). Only the permissions in served are checked.
func (c *connection) operations(r access.Resource, served access.Right) (bits int32) {
	_ = c.principal().Await(func(p *access.Principal) { // in an outage, the bits show what is known
		for _, right := range operationRights {
			p.May(right&served, r)
		}
	})
	for op, right := range operationRights {
		if right&served != 0 && c.principal().May(right, r) {
			bits |= 1 << op
		}
	}
	return bits
}

func (c *connection) topicOperations(t *topic.Topic) int32 {
	if t.Internal {
		return c.operations(access.Topic(t), access.Read|describingRights)
	}
	return c.operations(access.Topic(t), topicRights)
}

func (c *connection) groupOperations(name string) int32 {
	return c.operations(access.Group(name), groupRights)
}

// clusterOperations returns the client's authorized operations on the cluster. It includes Create
// for a client that may create any topic. Alter and AlterConfigs depend on the tag that their
// requests need here, whatever an ACL says. Tools show or hide their buttons based on these three.
// As in Kafka, a client without Describe gets no operations.
func (c *connection) clusterOperations() int32 {
	p := c.principal()
	if !p.May(access.Describe, access.Cluster()) {
		return 0
	}
	bits := c.operations(access.Cluster(), clusterRights)
	if p.IsUnrestricted() {
		bits |= 1<<kmsg.ACLOperationCreate | 1<<kmsg.ACLOperationIdempotentWrite
	}
	if c.isOpenBroker() || p.HasTag(access.TagAdministrator) {
		bits |= 1<<kmsg.ACLOperationAlter | 1<<kmsg.ACLOperationAlterConfigs |
			1<<kmsg.ACLOperationClusterAction | 1<<kmsg.ACLOperationIdempotentWrite
	}
	return bits
}
