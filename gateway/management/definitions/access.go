package definitions

import (
	"cmp"
	"slices"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

func UserDefinition(b *api.Broker, u access.User) object {
	return object{
		"name": u.Name, "tags": api.OrEmpty(u.Tags), "limits": b.Policies().Limits(LimitsOfUser(u.Name)),
		"password_hash": u.Hash, "hashing_algorithm": cmp.Or(u.Algorithm, auth.RabbitSHA256),
	}
}

// User is a user as a request body or a definitions file describes it.
type User struct {
	Name     string
	Tags     []string
	Password auth.Password
	// keepsSCRAM is set for a user of a definitions file who has no hash. RabbitMQ's format has no
	// other way to show a user whose password was set through Kafka.
	keepsSCRAM bool
}

func ReadUser(name string, f *api.Fields) (u User, err error) {
	u = User{Name: name, Tags: f.Words("tags")}
	password, hash, algorithm := f.Text("password"), f.Text("password_hash"), f.Text("hashing_algorithm")
	switch {
	case f.Err != nil:
		err = f.Err
	case password != "" && hash != "":
		err = api.BadRequest("'password' and 'password_hash' must not both be given")
	case password != "":
		u.Password, err = auth.NewPassword(password)
	default:
		u.Password, err = auth.ParseHash(hash, algorithm)
	}
	return u, err
}

// SetUser stores a user. As in RabbitMQ, omitting the password removes the user's existing one.
func SetUser(c *api.Call, t *access.Table, given User, mustBeNew bool) (created bool, err error) {
	return t.SetUser(c.Ctx, c.By(), given.Name, func(u *access.User, exists bool) error {
		if exists && mustBeNew {
			return api.BadRequest("the user %q exists", given.Name)
		}
		u.Tags = given.Tags
		if !given.keepsSCRAM || u.Hash != "" {
			given.Password.Set(u)
		}
		return nil
	})
}

const ProtectedField = "protected_from_deletion"

func VhostDefinition(v access.Vhost) object {
	metadata := object{
		"description": v.Description, "tags": api.OrEmpty(v.Tags), "default_queue_type": cmp.Or(v.DefaultQueueType, "classic"),
	}
	if v.Protected {
		metadata[ProtectedField] = true
	}
	return object{
		"name": v.Name, "metadata": metadata,
		"description": metadata["description"], "tags": metadata["tags"], "default_queue_type": metadata["default_queue_type"],
	}
}

// ReadVhost takes each field from the object itself, or else from its metadata. A vhost stays
// protected unless the object says otherwise.
func ReadVhost(c *api.Call, name string, f *api.Fields) (access.Vhost, error) {
	metadata := &api.Fields{Values: f.Object("metadata")}
	of := func(field string) *api.Fields {
		if f.Has(field) {
			return f
		}
		return metadata
	}
	v := access.Vhost{Name: name, Description: of("description").Text("description"), Tags: of("tags").Words("tags")}
	old, _ := c.Table.Vhost(name)
	v.Protected = of(ProtectedField).Flag(ProtectedField, old.Protected)
	switch kind := of("default_queue_type").Text("default_queue_type"); kind {
	case "", "undefined", "classic": // RabbitMQ 3.13 exports "undefined"
	case "quorum", "stream":
		v.DefaultQueueType = kind
	default:
		f.Refuse("default_queue_type", "must be classic, quorum or stream")
	}
	if f.Flag("tracing", false) {
		f.Refuse("tracing", "is not supported")
	}
	return v, cmp.Or(f.Err, metadata.Err)
}

// SetVhost stores a vhost. It first finishes the deletion of any earlier vhost of the same name.
func SetVhost(c *api.Call, v access.Vhost) (created bool, err error) {
	if err := finishDeletion(c.Ctx, c.Broker, v.Name); err != nil {
		return false, err
	}
	if err := dropLeftDelayed(c.Ctx, c.Broker, v.Name); err != nil {
		return false, err
	}
	return c.Table.SetVhost(c.Ctx, c.By(), v)
}

func DescribePermission(p access.Permission) object {
	return object{"user": p.User, "vhost": p.Vhost, "configure": p.Configure, "write": p.Write, "read": p.Read}
}

func ReadPermission(user, vhost string, f *api.Fields) (access.Permission, error) {
	p := access.Permission{
		User: user, Vhost: vhost, Configure: f.Required("configure"), Write: f.Required("write"), Read: f.Required("read"),
	}
	return p, f.Err
}

func DescribeTopicPermission(p access.TopicPermission) object {
	return object{"user": p.User, "vhost": p.Vhost, "exchange": p.Exchange, "write": p.Write, "read": p.Read}
}

func ReadTopicPermission(user, vhost string, f *api.Fields) (access.TopicPermission, error) {
	p := access.TopicPermission{
		User: user, Vhost: vhost, Exchange: f.Required("exchange"), Write: f.Required("write"), Read: f.Required("read"),
	}
	return p, f.Err
}

// aclsPerChange limits the ACLs per change, so that a change of the access table fits in one
// transaction.
const aclsPerChange = 1000

// AddACLs stores ACLs, denies first, so that an import that stops halfway never allows too much.
func AddACLs(c *api.Call, t *access.Table, acls []access.ACL) error {
	denies := slices.DeleteFunc(slices.Clone(acls), func(a access.ACL) bool { return !a.Deny })
	allows := slices.DeleteFunc(slices.Clone(acls), func(a access.ACL) bool { return a.Deny })
	for some := range slices.Chunk(append(denies, allows...), aclsPerChange) {
		if err := t.AddACLs(c.Ctx, c.By(), some); err != nil {
			return err
		}
	}
	return nil
}
