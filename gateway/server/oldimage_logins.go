package server

import (
	"cmp"
	"maps"
	"net"
	"slices"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// oldLoginSource returns the old broker's setting that requires a login, or "".
func oldLoginSource(c *config.Config) string {
	return cmp.Or(c.OldImage.Kafka.Source, c.OldImage.Mosquitto.LoginSource, c.OldImage.RabbitMQLogin)
}

// requiresKafkaLogin reports whether the old broker's listeners rule out anonymous clients at a
// local address. An undeclared port would bypass the login, so only kafka.anonymous can open it.
func (g *Gateway) requiresKafkaLogin(local net.Addr) bool {
	k := &g.opts.Config.OldImage.Kafka
	if k.Source == "" {
		return false
	}
	_, port, _ := net.SplitHostPort(local.String())
	required, isDeclared := k.Required[port]
	return required || !isDeclared && g.plan.kafkaAuth.anonymous == "auto"
}

// isRestricted reports whether a part of the old broker's setup that can restrict access is not in
// effect. Guest and anonymous clients are then admitted only from inside the container.
func (g *Gateway) isRestricted() bool {
	return g.opts.Config.OldImage.IsRestricted || g.lacksOldFiles.Load()
}

// definitionsLimitGuest reports whether the discovered definitions give guest another password, or
// less than all permissions in the default vhost. RabbitMQ's anonymous clients log in as guest.
func (g *Gateway) definitionsLimitGuest() bool {
	if _, isDefined := g.store.Get(guestDefinedKey); !isDefined {
		return false
	}
	table := g.views.logins.Table()
	isLimited := func(p access.TopicPermission) bool { return p.Read != ".*" || p.Write != ".*" }
	return !g.views.logins.HasDefaultGuest() || !slices.ContainsFunc(table.Permissions(config.GuestUser, topic.DefaultNamespace), allowsAll) ||
		slices.ContainsFunc(table.TopicPermissions(config.GuestUser, topic.DefaultNamespace), isLimited)
}

func allowsAll(p access.Permission) bool {
	return p.Configure == ".*" && p.Write == ".*" && p.Read == ".*"
}

// withOldUsers returns the configuration with the users that depend on the old broker's files.
// Kafka's users are not stored, because a stored user would close the PLAINTEXT listeners. Older
// data does not get them, because they would replace stored users who may have fewer permissions.
func (g *Gateway) withOldUsers() *config.Config {
	c := *g.opts.Config
	switch {
	case !g.importsOldFiles():
		return &c
	case c.OldImage.YieldsToDefinitions:
		c.Users = nil
	case c.OldImage.DefaultUserIsLocal: // health checks still log in as that user
		c.Users = slices.Clone(c.Users)
		c.Users[0].LoopbackOnly = true
	}
	passwords := c.OldImage.Kafka.Passwords
	for _, name := range slices.Sorted(maps.Keys(passwords)) {
		if !slices.ContainsFunc(c.Users, func(u config.User) bool { return u.Name == name }) {
			u := config.User{Name: name, Password: passwords[name], Vhosts: []string{config.AnyVhost}}
			if limited := c.OldImage.Kafka.NeedACLs; slices.Contains(limited, name) {
				u.Vhosts = []string{}
			} else if len(limited) > 0 { // a super user, who must be able to create the ACLs
				u.Tags = []string{access.TagAdministrator}
			}
			c.Users = append(slices.Clip(c.Users), u)
		}
	}
	return &c
}

// guestReplacedKey exists in a log that was created with definitions that have only other users
// than guest. It keeps a file that is later broken or removed from admitting guest again.
const guestReplacedKey = "gateway/guest-replaced"

// definesOnlyOtherUsers reports whether the discovered definitions have users, but no guest.
func (g *Gateway) definesOnlyOtherUsers() bool {
	users := g.opts.Config.OldImage.DefinedUsers
	return users != nil && !slices.Contains(users, config.GuestUser)
}

// confineGuestForDefinitions keeps guest inside the container if the discovered definitions have
// only other users. RabbitMQ has no guest in that case. Until the files are imported, any of them
// may restrict access.
func (g *Gateway) confineGuestForDefinitions() {
	old := &g.opts.Config.OldImage
	g.lacksOldFiles.Store(g.importsOldFiles() && (old.Definitions != nil || old.Mosquitto.Passwords != nil || old.Mosquitto.ACL != nil))
	_, wasReplaced := g.store.Get(guestReplacedKey)
	if g.definesOnlyOtherUsers() && g.importsOldFiles() || wasReplaced && old.DefinedUsers == nil {
		g.plan.guess.guest, g.plan.guess.anonymous, g.plan.stomp.guesses = false, false, false
	}
}
