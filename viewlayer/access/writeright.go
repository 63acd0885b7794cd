package access

import (
	"context"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// WriteRight lets a user publish to one queue or topic, which a permission pattern cannot express.
// It applies by name, so it is valid before the queue exists and after an adoption. It is stored as
// the ACL that allows Write on that name from every host.
type WriteRight struct {
	User  string `json:"user"`
	Vhost string `json:"vhost"`
	Queue string `json:"queue"`
}

func (w WriteRight) acl() ACL {
	name := w.Queue
	if !topic.IsDigest(name) { // a digest cannot be reversed, so lists show it as it is
		name = topic.KafkaName(name)
	}
	return ACL{Vhost: w.Vhost, Principal: w.User, Host: Everyone, Kind: KindTopic, Name: name, Operation: OperationWrite}
}

// writeRight returns the right that an ACL stands for, if it stands for one.
func (a ACL) writeRight() (w WriteRight, is bool) {
	w = WriteRight{a.Principal, a.Vhost, a.Name}
	if name, err := topic.FromKafkaName(a.Name); err == nil {
		w.Queue = name
	}
	return w, w.acl() == a
}

// WriteRights returns a user's write rights, ordered by user and vhost. "" selects all users.
func (t *Table) WriteRights(user string) (list []WriteRight) {
	t.eachACL(user, func(a ACL) {
		if w, is := a.writeRight(); is {
			list = append(list, w)
		}
	})
	return list
}

func (t *Table) eachACL(user string, f func(ACL)) {
	t.read(func(r *rows) {
		t.eachHolder(r, user, "", func(h holder) {
			r.of(h.principal, h.vhost).keys.Scan(func(key string) bool {
				if a, isACL := r.byKey[key].(*aclRow); isACL {
					f(a.ACL)
				}
				return true
			})
		})
	})
}

// AddWriteRight grants the right. A missing user or vhost is a *NotFoundError.
func (t *Table) AddWriteRight(ctx context.Context, by string, w WriteRight) (created bool, err error) {
	if err := checkName("queue", w.Queue); err != nil {
		return false, err
	}
	return t.addOwnACL(ctx, by, w.acl(), "write to "+quote(w.Queue))
}

// DeleteWriteRight revokes the right. The error is a *NotFoundError if the user lacks it.
func (t *Table) DeleteWriteRight(ctx context.Context, by string, w WriteRight) error {
	return t.deleteOwnACL(ctx, by, w.acl(), "write to "+quote(w.Queue), &NotFoundError{"write right on", w.Queue})
}

// addOwnACL adds an ACL that is deleted with its user. action describes it in the log.
func (t *Table) addOwnACL(ctx context.Context, by string, a ACL, action string) (created bool, err error) {
	if err := a.Check(); err != nil {
		return false, err
	}
	err = t.change(ctx, by, func(e *edit) error {
		if err := e.checkHolder(holder{a.Principal, a.Vhost}); err != nil {
			return err
		}
		if created = e.rows.byKey[a.key()] == nil; created {
			e.put(a.key(), aclRow{ACL: a, Exact: true, OfUser: true})
			e.say("permission.set", a.Vhost, a.Principal, "allowed %s to %s in vhost %s", quote(a.Principal), action, quote(a.Vhost))
		}
		return nil
	})
	return created, err
}

func (t *Table) deleteOwnACL(ctx context.Context, by string, a ACL, action string, absent error) error {
	return t.change(ctx, by, func(e *edit) error {
		if e.rows.byKey[a.key()] == nil {
			return absent
		}
		e.remove(a.key())
		e.say("permission.delete", a.Vhost, a.Principal, "revoked the permission of %s to %s in vhost %s", quote(a.Principal), action, quote(a.Vhost))
		return nil
	})
}
