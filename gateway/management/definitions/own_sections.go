package definitions

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// These lists of a definitions file hold the credentials and grants that RabbitMQ's lists cannot.
// An export has each only if it is not empty, and RabbitMQ ignores them.
const (
	scramSection            = "polylog_scram_credentials"
	mqttSection             = "polylog_mqtt_rules"
	aclSection              = "polylog_acls"
	permissionsSection      = "polylog_permissions"       // permissions of anonymous clients and tokens
	topicPermissionsSection = "polylog_topic_permissions" // topic permissions of anonymous clients, tokens and the settings file's users
	revocationsSection      = "polylog_revocations"

	// leftOutSection tells the reader what the export lacks. An import ignores it.
	leftOutSection = "polylog_left_out"
)

func leaveOut(sections map[string][]object, format string, args ...any) {
	sections[leftOutSection] = append(sections[leftOutSection], object{"what": fmt.Sprintf(format, args...)})
}

// isNoUser reports whether a principal stands for anonymous clients or for a token.
func isNoUser(name string) bool {
	return name == access.AnonymousName || strings.HasPrefix(name, access.TokenPrefix)
}

// exportOwnSections adds the lists above to an export.
func exportOwnSections(c *api.Call, sections map[string][]object) {
	add := func(section string, entry object) { sections[section] = append(sections[section], entry) }
	fixed, derived := map[string]bool{}, 0
	for _, u := range c.Table.Users() {
		switch {
		case u.Fixed:
			fixed[u.Name] = true
			leaveOut(sections, "the user %q and its permissions, which the settings define", u.Name)
		case len(u.Verifiers) == 0:
		case u.Hash != "" && u.Algorithm != auth.RabbitSHA256: // verifiers would triple the size of a file with many device users
			derived++
		default:
			add(scramSection, object{"user": u.Name, "password_hash": u.Hash, "verifiers": u.Verifiers})
		}
	}
	if derived > 0 {
		leaveOut(sections, "the SCRAM credentials of %d users with an imported hash, who regain them by logging in with the password", derived)
	}
	if n := c.Table.CountPairedACLs(); n > 0 {
		leaveOut(sections, "that %d ACLs of an earlier release treat Alter and AlterConfigs as one right, and Describe and DescribeConfigs too", n)
	}
	for _, v := range c.Table.Vhosts() {
		if rules := c.Table.MQTTACL(v.Name); len(rules) > 0 {
			add(mqttSection, object{"vhost": v.Name, "rules": rules})
		}
		if acls := c.Table.ACLs(v.Name, func(access.ACL) bool { return true }); len(acls) > 0 {
			add(aclSection, object{"vhost": v.Name, "acls": acls})
		}
	}
	for _, x := range c.Table.Revocations() {
		if x.Vhost == "" {
			add(revocationsSection, object{"user": x.Principal})
		} else if !fixed[x.Principal] {
			add(revocationsSection, object{"user": x.Principal, "vhost": x.Vhost})
		}
	}
	for _, p := range c.Table.Permissions("", "") {
		if isNoUser(p.User) {
			add(permissionsSection, DescribePermission(p))
		}
	}
	for _, p := range c.Table.TopicPermissions("", "") {
		if isNoUser(p.User) || fixed[p.User] {
			add(topicPermissionsSection, DescribeTopicPermission(p))
		}
	}
}

// readSCRAM reads a user's verifiers. They are applied only if the user still has the hash with
// which they were exported, because an operator who edits the hash in the file expects the former
// password to stop working.
func (im *importing) readSCRAM(f *api.Fields) (func() error, error) {
	given := access.User{Name: f.Required("user"), Hash: f.Text("password_hash")}
	f.Decode("verifiers", &given.Verifiers)
	if err := cmp.Or(f.Err, given.Check()); err != nil || !im.users[given.Name] {
		return nil, err // the user is in the settings file, or was removed from the definitions
	}
	return func() error {
		return second(im.Table.SetUser(im.Ctx, im.By(), given.Name, func(u *access.User, _ bool) error {
			if u.Hash == given.Hash {
				u.Verifiers = given.Verifiers
			}
			return nil
		}))
	}, nil
}

func (im *importing) readMQTTRules(f *api.Fields) (func() error, error) {
	var acl access.MQTTACL
	vhost := im.vhostOf(f)
	f.Decode("rules", &acl)
	for _, rules := range acl {
		for _, rule := range rules {
			if err := rule.Check(); err != nil {
				return nil, err
			}
		}
	}
	return im.onTable(func(t *access.Table) error { return t.SetMQTTACL(im.Ctx, im.By(), vhost, acl) }), f.Err
}

func (im *importing) readACLs(f *api.Fields) (func() error, error) {
	var all []access.ACL
	vhost := im.vhostOf(f)
	f.Decode("acls", &all)
	for i := range all {
		all[i].Vhost = vhost
		if err := cmp.Or(f.Err, all[i].Check()); err != nil {
			return nil, err
		}
	}
	return im.onTable(func(t *access.Table) error { return AddACLs(im.Call, t, all) }), f.Err
}

func (im *importing) readRevocation(f *api.Fields) (func() error, error) {
	x := access.Revocation{Principal: im.userOf(f).Name}
	if f.Has("vhost") || x.Principal != access.AnonymousName {
		x.Vhost = im.vhostOf(f)
	}
	return im.onTable(func(t *access.Table) error { return t.AddRevocation(im.Ctx, im.By(), x) }), f.Err
}

// readOwnTopicPermission reads one of Polylog's own topic permissions. It skips a user that was in
// the exporting broker's settings, and that this broker does not have.
func (im *importing) readOwnTopicPermission(f *api.Fields) (func() error, error) {
	name := f.Required("user")
	if _, exists := im.Table.User(name); f.Err == nil && !exists && !im.users[name] && !isNoUser(name) {
		im.warn("a topic permission of %.255q was NOT applied: there is no such user", name)
		return nil, nil
	}
	return im.readTopicPermission(f)
}
