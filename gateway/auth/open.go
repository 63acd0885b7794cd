package auth

import (
	"cmp"
	"crypto/sha256"
	"net"
	"reflect"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/polylog-broker/polylog/gateway/auth/oauth"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/internal/extauth"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/audit"
)

// Options configure Logins.
type Options struct {
	Store  *logstore.Store
	Config *config.Config
	Near   func(remote net.Addr) bool // see Users.Near
	Now    func() time.Time           // default time.Now
	Logger *logging.Logger
	Audit  *audit.Log // may be nil
	// Backends checks the passwords of users who have no local one. It may be nil.
	Backends *extauth.Service
	// HasTokens is set if the caller will set Logins.Tokens.
	HasTokens bool
	// AnonymousAllowed and AnonymousAsGuest are those of access.AnonymousOptions.
	AnonymousAllowed, AnonymousAsGuest []string
}

// guestHash is that of the built-in guest. Its salt is fixed so that all nodes list the same user.
var guestHash = rabbitHash(sha256.New, []byte("salt"), config.GuestUser)

// Open reads the users of the settings and of the log. The caller runs Table().Run.
func Open(o Options) (*Logins, error) {
	c := o.Config
	table := access.Options{Store: o.Store, File: settingsFile(c), Vhosts: c.Vhosts, Now: o.Now, AfterFunc: time.AfterFunc, Logger: o.Logger, Audit: o.Audit}
	table.Backends, table.RoleGrants = o.Backends, oauth.RoleGrants(c.Roles)
	table.HasTokens = o.HasTokens
	table.Anonymous = access.AnonymousOptions{Allowed: o.AnonymousAllowed, AsGuest: o.AnonymousAsGuest, IsGuestPassword: hasGuestPassword}
	if table.Now == nil {
		table.Now = time.Now
	}
	table.Anonymous.HasOnlyGuest = isOnlyDefaultGuest(c.Users)
	if c.Set()["users"] == "" && table.Anonymous.HasOnlyGuest {
		table.Guest = &access.User{Name: config.GuestUser, Tags: []string{access.TagAdministrator}, Hash: guestHash, Algorithm: RabbitSHA256}
	} else {
		for _, u := range c.Users {
			table.Users = append(table.Users, access.User{Name: u.Name, Tags: tagsOf(u)})
			table.Permissions = append(table.Permissions, permissionsOf(u)...)
		}
	}
	l := &Logins{
		file: New(c.Users), deriving: make(chan struct{}, 1), bySubject: c.TLS.NameFrom == "subject", localUsers: c.OAuth.LocalUsers,
		cached: map[string]*user{}, derived: map[derivation]access.Verifier{},
	}
	l.file.Near, l.loopbackOnly = o.Near, c.OldImage.LocalUsers
	var err error
	if l.table, err = access.Open(table); err != nil {
		return nil, err
	}
	return l, nil
}

// isOnlyDefaultGuest reports whether the users equal the default, however they are written.
// `polylog config` prints the password as a hash.
func isOnlyDefaultGuest(users []config.User) bool {
	if len(users) != 1 {
		return false
	}
	u, guest := users[0], config.Default().Users[0]
	hash := u.PasswordHash
	if hash != "" {
		u.Password, u.PasswordHash = guest.Password, ""
	}
	u.Tags, guest.Tags = tagsOf(u), tagsOf(guest)
	return reflect.DeepEqual(u, guest) && (hash == "" || bcrypt.CompareHashAndPassword([]byte(hash), []byte(guest.Password)) == nil)
}

// settingsFile returns the file in which the users are configured, or else the vhosts.
func settingsFile(c *config.Config) string {
	return cmp.Or(c.Set()["users"], c.Set()["vhosts"])
}

func tagsOf(u config.User) []string {
	if u.Tags == nil && u.Name == config.GuestUser {
		return []string{access.TagAdministrator}
	}
	return u.Tags
}

// permissionsOf lists a user's permissions. A later one replaces an earlier one of the same vhost.
func permissionsOf(u config.User) (list []access.Permission) {
	for _, vhost := range u.Vhosts {
		list = append(list, access.Permission{User: u.Name, Vhost: vhost, Configure: ".*", Write: ".*", Read: ".*"})
	}
	for _, p := range u.Permissions {
		list = append(list, access.Permission{User: u.Name, Vhost: p.Vhost, Configure: p.Configure, Write: p.Write, Read: p.Read})
	}
	return list
}

// HasDefaultGuest reports whether guest is built in, or is stored with its well-known password.
func (l *Logins) HasDefaultGuest() bool {
	guest, _ := l.Table().User(config.GuestUser)
	return hasGuestPassword(guest)
}

func hasGuestPassword(u access.User) bool {
	s := secretOf(u)
	return !s.slow && s.matches(config.GuestUser)
}
