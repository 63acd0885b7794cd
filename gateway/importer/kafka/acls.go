package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/protocols/kafka"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// followACLs calls copyACLs in each round of Follow. A failure blocks the migration gate, but does
// not stop copying records.
func (k *Kafka) followACLs(ctx context.Context) {
	err := k.copyACLs(ctx)
	if importer.IsPermanent(err) {
		k.WarnOnce("new ACLs are not copied: %v", err)
	}
	k.acls.failure = err
}

// copyACLs adds the source's ACLs, regardless of which topics are imported, and compares both
// sides. It never deletes one, because operators revoke a service's ACLs at the source once it has
// migrated.
func (k *Kafka) copyACLs(ctx context.Context) error {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	asking, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	res, err := req.RequestWith(asking, k.client)
	if err == nil {
		err = kerr.ErrorForCode(res.ErrorCode)
	}
	if err == kerr.SecurityDisabled {
		return nil
	}
	if err != nil {
		return fromKafka(err, "reading the ACLs (-acls=false skips them)")
	}
	var acls []access.ACL
	for _, r := range res.Resources {
		for _, in := range r.ACLs {
			a, err := kafka.ParseACL(k.Vhost, &kmsg.CreateACLsRequestCreation{
				ResourceType: r.ResourceType, ResourceName: r.ResourceName, ResourcePatternType: r.ResourcePatternType,
				Principal: in.Principal, Host: in.Host, Operation: in.Operation, PermissionType: in.PermissionType,
			})
			switch {
			case err == nil:
				acls = append(acls, a)
				if a.Deny && a.Principal == access.Everyone && !locksOut(a) {
					k.WarnOnce("an ACL denies everybody %v on %v %q, which at Polylog includes administrators; if its purpose was to freeze the source, delete it on both brokers",
						in.Operation, r.ResourceType, r.ResourceName)
				}
			case in.PermissionType == kmsg.ACLPermissionTypeDeny: // without this deny, the other ACLs would allow too much
				return importer.Permanentf("an ACL that denies %q access to %q cannot be copied: %v; -acls=false skips all ACLs", in.Principal, r.ResourceName, err)
			default:
				k.Leave(fmt.Sprintf("an ACL of %q on %q", in.Principal, r.ResourceName), err)
			}
		}
	}
	acls = k.withoutLockout(acls)
	// Only new ACLs are added, so that one that the operator has deleted here does not return.
	added := slices.DeleteFunc(slices.Clone(acls), func(a access.ACL) bool { return k.acls.source[a] })
	verb := "to copy"
	if len(added) > 0 && !k.DryRun {
		verb = "copied"
		if err := k.Post(ctx, k.Vhost, "acls", added, nil); err != nil {
			return err
		}
	}
	var answer importapi.ACLsCompared
	if err := k.Post(ctx, k.Vhost, "acls?dry_run=true", acls, &answer); err != nil {
		return err
	}
	k.WarnAll(answer.Warnings)
	// Without SASL the importer does not know its principal.
	isOwn := func(a access.ACL) bool {
		return k.User == "" || a.Principal == k.User || a.Principal == access.Everyone
	}
	if k.acls.source != nil && slices.ContainsFunc(added, isOwn) {
		k.roundsSinceGrant, k.retried = 0, time.Time{}
	}
	k.acls = newACLState(acls, answer, k.User)
	if len(added) == 0 {
		return nil
	}
	k.WarnOnce("Kafka does not report the permissions that super.users and allow.everyone.if.no.acl.found give, so they are NOT copied; " +
		"give such users permissions or ACLs here")
	k.Sayf("ACLs %s: %d", verb, len(added))
	return k.WarnOfAnonymousClients(ctx)
}

// locksOut reports whether an ACL denies everybody the permission to change ACLs. Kafka exempts its
// super users from such an ACL. Polylog has no super users, so nobody could ever delete it.
func locksOut(a access.ACL) bool {
	return a.Deny && a.Kind == access.KindCluster && a.Principal == access.Everyone && a.Host == "*" &&
		(a.Operation == access.OperationAlter || a.Operation == access.OperationAll)
}

// withoutLockout skips the ACLs that would lock everybody out. It then also skips all allow ACLs on
// the cluster resource, because a skipped deny may have overridden them.
func (k *Kafka) withoutLockout(acls []access.ACL) []access.ACL {
	if !slices.ContainsFunc(acls, locksOut) {
		return acls
	}
	k.Leave("the ACLs of the cluster", errors.New("one denies ALTER to everybody, and nobody could delete it at Polylog; "+
		"it is not copied, nor are those that allow something on the cluster"))
	return slices.DeleteFunc(acls, func(a access.ACL) bool { return locksOut(a) || a.Kind == access.KindCluster && !a.Deny })
}
