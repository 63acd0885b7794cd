package kafka

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// The ACL requests see and change the ACLs of the client's vhost. They do not show RabbitMQ's
// permissions, although those apply too.

const userPrefix = "User:"

var (
	aclKinds = map[kmsg.ACLResourceType]access.Kind{
		kmsg.ACLResourceTypeTopic: access.KindTopic, kmsg.ACLResourceTypeGroup: access.KindGroup,
		kmsg.ACLResourceTypeCluster: access.KindCluster, kmsg.ACLResourceTypeTransactionalId: access.KindTransactionalID,
	}
	aclOperations = map[kmsg.ACLOperation]access.Operation{
		kmsg.ACLOperationAll: access.OperationAll, kmsg.ACLOperationRead: access.OperationRead,
		kmsg.ACLOperationWrite: access.OperationWrite, kmsg.ACLOperationCreate: access.OperationCreate,
		kmsg.ACLOperationDelete: access.OperationDelete, kmsg.ACLOperationAlter: access.OperationAlter,
		kmsg.ACLOperationDescribe: access.OperationDescribe, kmsg.ACLOperationClusterAction: access.OperationClusterAction,
		kmsg.ACLOperationDescribeConfigs: access.OperationDescribeConfigs, kmsg.ACLOperationAlterConfigs: access.OperationAlterConfigs,
		kmsg.ACLOperationIdempotentWrite: access.OperationIdempotentWrite,
	}
)

// administrator requires the administrator tag. Until the log holds a user or a grant, an anonymous
// client gets the same error as from a Kafka without an authorizer, which tools such as MirrorMaker
// ignore.
func administrator(c *call) error {
	if c.conn.isOpenBroker() {
		return &unfulfilledError{codeSecurityDisabled, "log in as a user with the tag " + access.TagAdministrator}
	}
	return c.conn.principal().AllowTag(access.TagAdministrator)
}

type binding = kmsg.DeleteACLsResponseResultMatchingACL

func bindingOf(a access.ACL) binding {
	b := binding{
		ResourceType: keyOf(aclKinds, a.Kind), ResourceName: a.Name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: userPrefix + a.Principal, Host: a.Host, Operation: keyOf(aclOperations, a.Operation), PermissionType: kmsg.ACLPermissionTypeAllow,
	}
	if a.Principal == access.AnonymousName {
		b.Principal = anonymousPrincipal
	}
	if a.Prefixed {
		b.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed
	}
	if a.Deny {
		b.PermissionType = kmsg.ACLPermissionTypeDeny
	}
	return b
}

func keyOf[K, V comparable](m map[K]V, value V) (key K) {
	for k, v := range m {
		if v == value {
			return k
		}
	}
	return key
}

// anonymousPrincipal is Kafka's name for clients without a login.
const anonymousPrincipal = userPrefix + "ANONYMOUS"

func principalName(principal string) (name string, ok bool) {
	if principal == anonymousPrincipal {
		return access.AnonymousName, true
	}
	return strings.CutPrefix(principal, userPrefix)
}

// hostName normalizes an ACL's host to the form of clients' addresses. Java writes IPv6 addresses
// in full.
func hostName(host string) (name string, ok bool) {
	if address, err := netip.ParseAddr(host); err == nil {
		return address.Unmap().String(), true
	}
	return host, host == access.Everyone
}

func (c *call) aclOf(in *kmsg.CreateACLsRequestCreation) (access.ACL, error) {
	if c.version == 0 {
		in.ResourcePatternType = kmsg.ACLResourcePatternTypeLiteral
	}
	return ParseACL(c.conn.namespace, in)
}

// ParseACL returns a Kafka ACL as a row of the access table. It also refuses a deny that could
// never match.
func ParseACL(vhost string, in *kmsg.CreateACLsRequestCreation) (access.ACL, error) {
	principal, isUser := principalName(in.Principal)
	host, isHost := hostName(in.Host)
	a := access.ACL{
		Vhost: vhost, Principal: principal, Host: host, Kind: aclKinds[in.ResourceType], Name: in.ResourceName,
		Prefixed: in.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed, Operation: aclOperations[in.Operation],
		Deny: in.PermissionType == kmsg.ACLPermissionTypeDeny,
	}
	var wrong string
	switch {
	case !isUser:
		wrong = "the principal must begin with " + userPrefix
	case !isHost:
		wrong = "the host must be an IP address or *"
	case a.Kind == "":
		wrong = fmt.Sprintf("there are no resources of type %v", in.ResourceType)
	case a.Operation == "":
		wrong = fmt.Sprintf("there is no operation %v", in.Operation)
	case !a.Prefixed && in.ResourcePatternType != kmsg.ACLResourcePatternTypeLiteral:
		wrong = "the pattern must be literal or prefixed"
	case !a.Deny && in.PermissionType != kmsg.ACLPermissionTypeAllow:
		wrong = "the permission must be allow or deny"
	default:
		return a, a.Check()
	}
	return a, &unfulfilledError{codeInvalidRequest, wrong}
}

// aclFilter returns the predicate for the ACLs that a filter selects (KIP-290).
func (c *call) aclFilter(f kmsg.DeleteACLsRequestFilter) (func(access.ACL) bool, error) {
	if c.version == 0 {
		f.ResourcePatternType = kmsg.ACLResourcePatternTypeLiteral
	}
	if f.ResourceType == 0 || f.ResourcePatternType == 0 || f.Operation == 0 || f.PermissionType == 0 {
		return nil, &unfulfilledError{codeInvalidRequest, "the filter has an unknown resource type, pattern, operation or permission"}
	}
	principal, isUser := principalName(text(f.Principal))
	host, _ := hostName(text(f.Host))
	return func(a access.ACL) bool {
		return (f.Principal == nil || isUser && principal == a.Principal) && (f.Host == nil || host == a.Host) &&
			(f.ResourceType == kmsg.ACLResourceTypeAny || aclKinds[f.ResourceType] == a.Kind) &&
			(f.Operation == kmsg.ACLOperationAny || aclOperations[f.Operation] == a.Operation) &&
			(f.PermissionType == kmsg.ACLPermissionTypeAny || a.Deny == (f.PermissionType == kmsg.ACLPermissionTypeDeny)) &&
			matchesPattern(f.ResourcePatternType, f.ResourceName, a)
	}, nil
}

func matchesPattern(pattern kmsg.ACLResourcePatternType, name *string, a access.ACL) bool {
	named := name == nil || *name == a.Name
	switch pattern {
	case kmsg.ACLResourcePatternTypeLiteral:
		return named && !a.Prefixed
	case kmsg.ACLResourcePatternTypePrefixed:
		return named && a.Prefixed
	case kmsg.ACLResourcePatternTypeMatch: // all ACLs that apply to the resource
		return named || a.Prefixed && strings.HasPrefix(*name, a.Name) || !a.Prefixed && a.Name == access.Everyone
	}
	return named
}
