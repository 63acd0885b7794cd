package access

import (
	"context"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// ReadRight lets a user read one topic or use one group, without a change of its patterns. It is
// stored as the ACL that allows Read on that name from every host.
type ReadRight struct {
	User  string `json:"user"`
	Vhost string `json:"vhost"`
	Kind  Kind   `json:"kind"` // KindTopic or KindGroup
	Name  string `json:"name"`
}

func (r ReadRight) acl() ACL {
	a := WriteRight{r.User, r.Vhost, r.Name}.acl()
	if a.Kind, a.Operation = r.Kind, OperationRead; r.Kind == KindGroup {
		a.Name = r.Name
	}
	return a
}

// ReadRights returns those of all users, ordered by user and vhost.
func (t *Table) ReadRights() (list []ReadRight) {
	t.eachACL("", func(a ACL) {
		r := ReadRight{a.Principal, a.Vhost, a.Kind, a.Name}
		if name, err := topic.FromKafkaName(a.Name); err == nil && a.Kind == KindTopic {
			r.Name = name
		}
		if r.check() == nil && r.acl() == a {
			list = append(list, r)
		}
	})
	return list
}

func (r ReadRight) check() error {
	if r.Kind != KindTopic && r.Kind != KindGroup {
		return invalid("the kind must be %s or %s", KindTopic, KindGroup)
	}
	if r.acl().Name == Everyone {
		return invalid("the name %s would stand for all groups", Everyone)
	}
	return checkName(string(r.Kind), r.Name)
}

// AddReadRight gives the right. The error is a *NotFoundError if its user or vhost is absent.
func (t *Table) AddReadRight(ctx context.Context, by string, r ReadRight) (created bool, err error) {
	if err := r.check(); err != nil {
		return false, err
	}
	return t.addOwnACL(ctx, by, r.acl(), "read "+string(r.Kind)+" "+quote(r.Name))
}

// DeleteReadRight takes the right away. The error is a *NotFoundError if the user lacks it.
func (t *Table) DeleteReadRight(ctx context.Context, by string, r ReadRight) error {
	return t.deleteOwnACL(ctx, by, r.acl(), "read "+string(r.Kind)+" "+quote(r.Name), &NotFoundError{"read right on", r.Name})
}
