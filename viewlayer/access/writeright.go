package access

import (
	"context"

	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// WriteRight lets a user put messages on one queue or topic, which no permission can express. It
// goes by the name alone, so it holds before the queue exists and after an adoption. It is stored
// as the ACL that allows Write on that name from every host.
type WriteRight struct {
	User  string `json:"user"`
	Vhost string `json:"vhost"`
	Queue string `json:"queue"`
}

func (w WriteRight) acl() ACL {
	name := w.Queue
	if !topic.IsDigest(name) { // a list shows a digest, because it cannot be turned back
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

// WriteRights returns those of a user, ordered by user and vhost. An empty name stands for all.
func (t *Table) WriteRights(user string) (list []WriteRight) {
	t.read(func(r *rows) {
		t.eachHolder(r, user, "", func(h holder) {
			r.of(h.principal, h.vhost).keys.Scan(func(key string) bool {
				if a, isACL := r.byKey[key].(*aclRow); isACL {
					if w, is := a.writeRight(); is {
						list = append(list, w)
					}
				}
				return true
			})
		})
	})
	return list
}

// AddWriteRight gives the right. The error is a *NotFoundError if its user or vhost is absent.
func (t *Table) AddWriteRight(ctx context.Context, by string, w WriteRight) (created bool, err error) {
	if err := checkName("queue", w.Queue); err != nil {
		return false, err
	}
	a := w.acl()
	if err := a.Check(); err != nil {
		return false, err
	}
	err = t.change(ctx, by, func(e *edit) error {
		if err := e.checkHolder(holder{w.User, w.Vhost}); err != nil {
			return err
		}
		if created = e.rows.byKey[a.key()] == nil; created {
			e.put(a.key(), aclRow{ACL: a, Exact: t.opts.Store.AllHaveRevision(revision.ExactRights), OfUser: true})
			e.say("permission.set", w.Vhost, w.User, "allowed %s to write to %s in vhost %s", quote(w.User), quote(w.Queue), quote(w.Vhost))
		}
		return nil
	})
	return created, err
}

// DeleteWriteRight takes the right away. The error is a *NotFoundError if the user lacks it.
func (t *Table) DeleteWriteRight(ctx context.Context, by string, w WriteRight) error {
	a := w.acl()
	return t.change(ctx, by, func(e *edit) error {
		if e.rows.byKey[a.key()] == nil {
			return &NotFoundError{"write right on", w.Queue}
		}
		e.remove(a.key())
		e.say("permission.delete", w.Vhost, w.User, "revoked the permission of %s to write to %s in vhost %s", quote(w.User), quote(w.Queue), quote(w.Vhost))
		return nil
	})
}
