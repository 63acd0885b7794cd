package management

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// These lists of a definitions file hold the credentials and grants that RabbitMQ's lists cannot.
// An export has each only if it is not empty, and RabbitMQ ignores them.
const (
	scramSection            = "polylog_scram_credentials"
	mqttSection             = "polylog_mqtt_rules"
	aclSection              = "polylog_acls"
	permissionsSection      = "polylog_permissions"       // of anonymous clients and tokens
	topicPermissionsSection = "polylog_topic_permissions" // of those, and of the users of the settings
	revocationsSection      = "polylog_revocations"

	// leftOutSection tells the reader what the export lacks. An import ignores it.
	leftOutSection = "polylog_left_out"
)

// isNoUser reports whether a principal stands for anonymous clients or for a token.
func isNoUser(name string) bool {
	return name == access.AnonymousName || strings.HasPrefix(name, access.TokenPrefix)
}

// exportOwnSections adds the lists above to an export.
func (c *call) exportOwnSections(sections map[string][]object) {
	add := func(section string, entry object) { sections[section] = append(sections[section], entry) }
	leaveOut := func(format string, args ...any) { add(leftOutSection, object{"what": fmt.Sprintf(format, args...)}) }
	fixed, derived := map[string]bool{}, 0
	for _, u := range c.table.Users() {
		switch {
		case u.Fixed:
			fixed[u.Name] = true
			leaveOut("the user %q and its permissions, which the settings define", u.Name)
		case len(u.Verifiers) == 0:
		case u.Hash != "" && u.Algorithm != auth.RabbitSHA256: // they would triple the file of a fleet of devices
			derived++
		default:
			add(scramSection, object{"user": u.Name, "password_hash": u.Hash, "verifiers": u.Verifiers})
		}
	}
	if derived > 0 {
		leaveOut("the SCRAM credentials of %d users with an imported hash, who regain them by logging in with the password", derived)
	}
	if n := c.table.CountPairedACLs(); n > 0 {
		leaveOut("that %d ACLs of an earlier release treat Alter and AlterConfigs as one right, and Describe and DescribeConfigs too", n)
	}
	for _, v := range c.table.Vhosts() {
		if rules := c.table.MQTTACL(v.Name); len(rules) > 0 {
			add(mqttSection, object{"vhost": v.Name, "rules": rules})
		}
		if acls := c.table.ACLs(v.Name, func(access.ACL) bool { return true }); len(acls) > 0 {
			add(aclSection, object{"vhost": v.Name, "acls": acls})
		}
	}
	for _, x := range c.table.Revocations() {
		if x.Vhost == "" {
			add(revocationsSection, object{"user": x.Principal})
		} else if !fixed[x.Principal] {
			add(revocationsSection, object{"user": x.Principal, "vhost": x.Vhost})
		}
	}
	for _, p := range c.table.Permissions("", "") {
		if isNoUser(p.User) {
			add(permissionsSection, describePermission(p))
		}
	}
	for _, p := range c.table.TopicPermissions("", "") {
		if isNoUser(p.User) || fixed[p.User] {
			add(topicPermissionsSection, describeTopicPermission(p))
		}
	}
}

// decode reads a field into a value of package access.
func (f *fields) decode(name string, into any) {
	text, err := json.Marshal(f.values[name])
	if !f.has(name) || err != nil || json.Unmarshal(text, into) != nil {
		f.refuse(name, "is missing, or is not as an export writes it")
	}
}

// readSCRAM reads a user's verifiers. They are applied only beside the hash with which they were
// exported: an operator who edits the hash in the file expects the former password to stop working.
func (im *importing) readSCRAM(f *fields) (func() error, error) {
	given := access.User{Name: f.required("user"), Hash: f.text("password_hash")}
	f.decode("verifiers", &given.Verifiers)
	if err := cmp.Or(f.err, given.Check()); err != nil || !im.users[given.Name] {
		return nil, err // the user is in the settings, or was taken out of the file
	}
	return func() error {
		return second(im.table.SetUser(im.ctx, im.by(), given.Name, func(u *access.User, _ bool) error {
			if u.Hash == given.Hash {
				u.Verifiers = given.Verifiers
			}
			return nil
		}))
	}, nil
}

func (im *importing) readMQTTRules(f *fields) (func() error, error) {
	var acl access.MQTTACL
	vhost := im.vhostOf(f)
	f.decode("rules", &acl)
	for _, rules := range acl {
		for _, rule := range rules {
			if err := rule.Check(); err != nil {
				return nil, err
			}
		}
	}
	return func() error { return im.table.SetMQTTACL(im.ctx, im.by(), vhost, acl) }, f.err
}

func (im *importing) readACLs(f *fields) (func() error, error) {
	var denies, allows []access.ACL
	vhost := im.vhostOf(f)
	var all []access.ACL
	f.decode("acls", &all)
	for _, a := range all {
		a.Vhost = vhost
		if err := cmp.Or(f.err, a.Check()); err != nil {
			return nil, err
		} else if a.Deny {
			denies = append(denies, a)
		} else {
			allows = append(allows, a)
		}
	}
	return func() error { // the denies come first, in case the import stops halfway
		for some := range slices.Chunk(append(denies, allows...), aclsPerChange) {
			if err := im.table.AddACLs(im.ctx, im.by(), some); err != nil {
				return err
			}
		}
		return nil
	}, f.err
}

func (im *importing) readRevocation(f *fields) (func() error, error) {
	x := access.Revocation{Principal: im.userOf(f).Name}
	if f.has("vhost") || x.Principal != access.AnonymousName {
		x.Vhost = im.vhostOf(f)
	}
	return func() error { return im.table.AddRevocation(im.ctx, im.by(), x) }, f.err
}

// readOwnTopicPermission passes over a user that the settings of the exporting broker defined, and
// that this broker does not have.
func (im *importing) readOwnTopicPermission(f *fields) (func() error, error) {
	name := f.required("user")
	if _, exists := im.table.User(name); f.err == nil && !exists && !im.users[name] && !isNoUser(name) {
		im.warn("a topic permission of %.255q was NOT applied: there is no such user", name)
		return nil, nil
	}
	return im.readTopicPermission(f)
}
