package access

import (
	"encoding/json"
	"strings"

	"github.com/tidwall/btree"

	"github.com/polylog-broker/polylog/logstore"
)

const (
	prefix                = "access/"
	userPrefix            = prefix + "u/"
	vhostPrefix           = prefix + "v/"
	permissionPrefix      = prefix + "p/"
	topicPermissionPrefix = prefix + "t/"
	aclPrefix             = prefix + "a/"
	mqttPrefix            = prefix + "m/"
	exemptionPrefix       = prefix + "n/"
	anonymousKey          = prefix + "anonymous"
	guestKey              = prefix + "guest"
	versionKey            = prefix + "version"

	// nameMax bounds the bytes of a name. It is that of AMQP's short strings.
	nameMax = 255
)

// rowKey returns a row's key. Each part but the last follows its length.
func rowKey(prefix string, parts ...string) string {
	key := []byte(prefix)
	for i, part := range parts {
		if i < len(parts)-1 {
			key = append(key, byte(len(part)))
		}
		key = append(key, part...)
	}
	return string(key)
}

// grant is an immutable row that allows or denies rights to one principal in one vhost.
type grant interface {
	holder() holder
	// prepare checks the row, and compiles its patterns.
	prepare() error
	// index adds the row to the holder's grants, or removes it.
	index(g *grants, add bool)
}

// grantKinds makes an empty row for each prefix of keys.
var grantKinds = map[string]func() grant{
	permissionPrefix:      func() grant { return new(permissionRow) },
	topicPermissionPrefix: func() grant { return new(TopicPermission) },
	aclPrefix:             func() grant { return new(aclRow) },
	exemptionPrefix:       func() grant { return new(exemption) },
	mqttPrefix:            func() grant { return new(mqttRow) },
}

// holder is a principal in a vhost.
type holder struct{ principal, vhost string }

// rows mirrors the keys of the log. Table.mu guards it.
type rows struct {
	users         btree.Map[string, *User]
	vhosts        map[string]*Vhost
	held          map[string]map[string]*grants // by principal, then by vhost
	byKey         map[string]grant
	capitalized   map[string][]string // the principals with capital letters, by extauth.Fold
	guestReplaced bool
	unreadable    map[string]bool // keys; one of them may be a deny
	version       []byte

	anonymousReplaced bool // a grant has once replaced the default rights of anonymous clients
}

func newRows() *rows {
	return &rows{
		vhosts: map[string]*Vhost{}, held: map[string]map[string]*grants{},
		byKey: map[string]grant{}, unreadable: map[string]bool{}, capitalized: map[string][]string{},
	}
}

// apply processes a changed key. It returns the principal whose rights may have changed, Everyone,
// or "" for nobody.
func (r *rows) apply(e logstore.Event) (principal string, err error) {
	wasUnreadable := r.unreadable[e.Key]
	delete(r.unreadable, e.Key)
	if principal, err = r.applyReadable(e); err != nil {
		r.unreadable[e.Key] = true
	}
	r.indexSpelling(principal)
	if err != nil || wasUnreadable {
		principal = Everyone
	}
	return principal, err
}

func (r *rows) applyReadable(e logstore.Event) (principal string, err error) {
	if name, is := strings.CutPrefix(e.Key, userPrefix); is {
		r.users.Delete(name)
		if !e.Removed {
			u := &User{Name: name, raw: e.Value}
			if err = json.Unmarshal(e.Value, u); err == nil {
				r.users.Set(name, u)
			}
		}
		return name, err
	}
	if name, is := strings.CutPrefix(e.Key, vhostPrefix); is {
		delete(r.vhosts, name)
		if !e.Removed {
			v := &Vhost{Name: name}
			if err = json.Unmarshal(e.Value, v); err == nil {
				r.vhosts[name] = v
			}
		}
		return Everyone, err
	}
	switch e.Key {
	case versionKey:
		r.version = e.Value
		return "", nil
	case guestKey:
		r.guestReplaced = !e.Removed
		return GuestName, nil
	case anonymousKey:
		r.anonymousReplaced = !e.Removed
		return AnonymousName, nil
	}
	if newRow := grantKinds[e.Key[:min(len(e.Key), len(aclPrefix))]]; newRow != nil {
		return r.applyGrant(e, newRow())
	}
	return "", nil // a later release may add keys; a new kind of deny needs a new revision
}

func (r *rows) applyGrant(e logstore.Event, row grant) (principal string, err error) {
	if old := r.byKey[e.Key]; old != nil {
		principal = old.holder().principal
		r.index(e.Key, old, false)
	}
	if e.Removed {
		return principal, nil
	}
	if err := json.Unmarshal(e.Value, row); err != nil {
		return "", err
	}
	if err := row.prepare(); err != nil {
		return "", err
	}
	r.index(e.Key, row, true)
	return row.holder().principal, nil
}

// index adds a grant, or removes it.
func (r *rows) index(key string, row grant, add bool) {
	h := row.holder()
	if r.held[h.principal] == nil {
		r.held[h.principal] = map[string]*grants{}
	}
	g := r.held[h.principal][h.vhost]
	if g == nil {
		g = new(grants)
		r.held[h.principal][h.vhost] = g
	}
	row.index(g, add)
	if add {
		r.byKey[key] = row
		g.keys.Insert(key)
		return
	}
	delete(r.byKey, key)
	g.keys.Delete(key)
	if g.keys.Len() == 0 {
		delete(r.held[h.principal], h.vhost)
		if len(r.held[h.principal]) == 0 {
			delete(r.held, h.principal)
		}
	}
}

// grants are the rows of one holder, indexed for decisions.
type grants struct {
	keys       btree.Set[string] // of the rows
	permission *permissionRow
	topics     map[string]*TopicPermission // by exchange
	acls       aclIndex
	mqtt       *mqttRow
	exempt     bool // see exemption
}

// noGrants is the empty set of grants.
var noGrants grants

// of returns a holder's grants, which are never nil.
func (r *rows) of(principal, vhost string) *grants {
	if g := r.held[principal][vhost]; g != nil {
		return g
	}
	return &noGrants
}

// fixedRows are the rows of the settings file. They never change.
type fixedRows struct {
	users       map[string]*User
	vhosts      map[string]bool
	permissions map[holder]*permissionRow
}

func (f *fixedRows) load(o Options) error {
	f.users, f.vhosts, f.permissions = map[string]*User{}, map[string]bool{}, map[holder]*permissionRow{}
	for _, u := range o.Users {
		u.Fixed = true
		f.users[u.Name] = &u
	}
	for _, name := range o.Vhosts {
		f.vhosts[name] = true
	}
	for _, p := range o.Permissions {
		row := &permissionRow{Permission: p}
		if err := row.prepare(); err != nil {
			return err
		}
		f.permissions[row.holder()] = row
	}
	return nil
}
