package authbackend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-ldap/ldap/v3"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/transport/certs"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/extauth"
)

// directory is an LDAP directory. A login and a recheck search with the same account, so that they
// see the same users and groups.
type directory struct {
	config.LDAPLogins
	trust     *certs.Trust
	names     []comparison        // the first comparison gives the user's canonical name
	domain    string              // the domain of a user_dn such as ${username}@domain
	groups    map[string]*ldap.DN // keyed by role name
	preferred atomic.Int64        // the index of the URL to try first
	binds     bindGuard
}

func newDirectory(c config.LDAPLogins, roles map[string][]string, trust *certs.Trust) (*directory, error) {
	d := &directory{LDAPLogins: c, trust: trust, groups: map[string]*ldap.DN{}}
	d.binds.turn = make(chan struct{}, 1)
	for role := range roles {
		if dn, err := ldap.ParseDN(role); err == nil && len(dn.RDNs) > 1 { // other roles are for tokens
			d.groups[role] = dn
		}
	}
	if err := d.usePrincipalNames(); err != nil {
		return nil, err
	}
	if d.names = comparisonsIn(d.UserFilter + d.UserDN); d.names == nil {
		return nil, errors.New("logins.ldap.user_filter or user_dn must compare an attribute with ${username}, " +
			"as in (userPrincipalName=${username}@example.com) or uid=${username},dc=example; user_dn can also be ${username}@example.com")
	}
	return d, d.checkSettings()
}

func (d *directory) checkSettings() error {
	for key, dn := range map[string]string{"base": d.Base, "user_dn": d.dnOf("name")} {
		if _, err := ldap.ParseDN(dn); err != nil || strings.Contains(dn, "${") {
			return fmt.Errorf("logins.ldap.%s is not a valid DN", key)
		}
	}
	for key, filter := range map[string]string{"user_filter": d.UserFilter, "group_filter": d.GroupFilter} {
		filled := fillFilter(filter, "name", "dn")
		if _, err := ldap.CompileFilter(filled); filter != "" && (err != nil || filled == filter || strings.Contains(filled, "${")) {
			return fmt.Errorf("logins.ldap.%s must be an LDAP filter in parentheses, with ${username} or ${dn} and no other variable", key)
		}
	}
	if d.GroupFilter != "" && len(d.groups) == 0 {
		return errors.New(`logins.ldap.group_filter needs roles that are named by a group's full DN, such as "cn=shop,ou=groups,dc=example"`)
	}
	_, err := d.bindPassword()
	return err
}

func fillFilter(filter, name, dn string) string {
	return strings.NewReplacer("${username}", ldap.EscapeFilter(name), "${dn}", ldap.EscapeFilter(dn)).Replace(filter)
}

func (d *directory) dnOf(name string) string {
	return strings.ReplaceAll(d.UserDN, "${username}", ldap.EscapeDN(name))
}

func (*directory) Name() string { return "ldap" }

func (d *directory) Features() extauth.Features {
	return extauth.Features{Admission: d.searches(), Roles: d.GroupFilter != "", Directory: true}
}

// searches reports whether entries can be read without a user's password.
func (d *directory) searches() bool {
	return d.BindDN != "" || d.UserFilter != "" && d.domain == "" || d.GroupFilter != ""
}

func (d *directory) Login(ctx context.Context, c extauth.Credentials) (u extauth.User, err error) {
	err = d.withConnection(ctx, func(conn *ldap.Conn) (err error) {
		if !d.searches() && d.domain != "" {
			// This bind only permits the search. The one below proves that the entry is the user's.
			if err = d.bindUser(conn, c.Name+"@"+d.domain, c.Password); err != nil {
				return err
			}
		} else if !d.searches() {
			if err = d.bindUser(conn, d.dnOf(c.Name), c.Password); err == nil {
				u, _, err = d.lookUp(conn, c.Name)
			}
			return err
		}
		var dn string
		if u, dn, err = d.lookUp(conn, c.Name); err != nil {
			return err
		}
		return d.bindUser(conn, dn, c.Password)
	})
	return u, err
}

func (d *directory) bindUser(conn *ldap.Conn, dn, password string) error {
	// LDAP treats an empty password as an anonymous login, and some servers cut one at a zero byte.
	if password == "" || strings.Contains(password, "\x00") {
		return &extauth.Refusal{Reason: "the password is empty or has a zero byte", IsFinal: d.searches()}
	}
	err := conn.Bind(dn, password)
	if ldap.IsErrorAnyOf(err, ldap.LDAPResultInvalidCredentials, ldap.LDAPResultInappropriateAuthentication, ldap.LDAPResultNoSuchObject,
		ldap.LDAPResultInvalidDNSyntax, ldap.LDAPResultInsufficientAccessRights,
		ldap.LDAPResultConstraintViolation, ldap.LDAPResultUnwillingToPerform) { // locked or disabled
		return &extauth.Refusal{Reason: explain("binding as the user", err).Error(), IsFinal: d.searches()}
	}
	return explain("binding as the user", err)
}

// Ask reads the user's entry and groups again.
func (d *directory) Ask(ctx context.Context, s extauth.Subject, _ extauth.Question) (extauth.Answer, error) {
	var u extauth.User
	err := d.withConnection(ctx, func(conn *ldap.Conn) (err error) {
		u, _, err = d.lookUp(conn, cmp.Or(s.Alias, s.Name))
		return err
	})
	if errtype.Is[*extauth.Refusal](err) || err == nil && !isSameAccount(&u, s) {
		return extauth.Answer{Reason: "the directory no longer has the user, or has disabled it"}, nil
	}
	return extauth.Answer{Allowed: err == nil, Roles: u.Roles}, err
}

func (d *directory) lookUp(conn *ldap.Conn, name string) (u extauth.User, dn string, _ error) {
	request := &ldap.SearchRequest{
		BaseDN: d.Base, Scope: ldap.ScopeWholeSubtree, Filter: fillFilter(d.UserFilter, name, ""), Attributes: d.attributes(), SizeLimit: 2,
	}
	if d.UserDN != "" {
		request.BaseDN, request.Scope, request.Filter = d.dnOf(name), ldap.ScopeBaseObject, "(objectClass=*)"
	}
	found, err := conn.Search(request)
	switch {
	case found != nil && len(found.Entries) > 1:
		return u, "", &extauth.Refusal{Reason: "user_filter finds several entries", IsFinal: true}
	case err == nil && len(found.Entries) == 0, d.UserDN != "" && ldap.IsErrorAnyOf(err, ldap.LDAPResultNoSuchObject, ldap.LDAPResultInvalidDNSyntax):
		return u, "", &extauth.Refusal{Reason: "the search finds no such user"}
	case err != nil:
		return u, "", explain("searching for the user", err)
	}
	entry := found.Entries[0]
	if u = d.userOf(entry); u.Name == "" || entry.DN == "" {
		return u, "", &extauth.Refusal{Reason: "the user's entry needs exactly one readable " + d.names[0].attribute, IsFinal: true}
	}
	if isInactive(entry, time.Now()) {
		return u, "", &extauth.Refusal{Reason: "the account is disabled or has expired", IsFinal: true}
	}
	if !strings.EqualFold(name, u.Name) {
		u.Alias = name
	}
	u.Roles, err = d.rolesOf(conn, u.Name, entry)
	return u, entry.DN, err
}

func (d *directory) findGroups(conn *ldap.Conn, filter string) ([]*ldap.Entry, error) {
	const noAttributes = "1.1" // RFC 4511, 4.5.1.8
	found, err := conn.Search(&ldap.SearchRequest{BaseDN: d.Base, Scope: ldap.ScopeWholeSubtree, Filter: filter, Attributes: []string{noAttributes}})
	if err != nil {
		return nil, explain("searching for groups", err)
	}
	return found.Entries, nil
}

func (d *directory) rolesOf(conn *ldap.Conn, name string, user *ldap.Entry) (roles []string, _ error) {
	if d.GroupFilter == "" {
		return nil, nil
	}
	listed, err := d.findGroups(conn, fillFilter(d.GroupFilter, name, user.DN))
	if err != nil {
		return nil, err
	}
	primary, err := d.primaryGroupsOf(conn, name, user)
	if err != nil {
		return nil, err
	}
	for _, entry := range append(listed, primary...) {
		group, err := ldap.ParseDN(entry.DN)
		if err != nil {
			return nil, fmt.Errorf("reading a group's DN: %w", err)
		}
		for role, wanted := range d.groups {
			if wanted.EqualFold(group) {
				roles = append(roles, role)
			}
		}
	}
	slices.Sort(roles)
	return slices.Compact(roles), nil
}

// explain names the step that has failed. It leaves out the server's own text, which can quote what
// a client has sent.
func explain(step string, err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*ldap.Error](err); ok && e.ResultCode < ldap.ErrorNetwork {
		return fmt.Errorf("%s: LDAP result %d (%s)", step, e.ResultCode, ldap.LDAPResultCodeMap[e.ResultCode])
	}
	return fmt.Errorf("%s: %.300s", step, err)
}
