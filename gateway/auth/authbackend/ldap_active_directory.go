package authbackend

import (
	"cmp"
	"encoding/binary"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-ldap/ldap/v3"
)

// This file handles the differences between Active Directory and other directories.

const (
	accountDisabled = 2                         // a bit of userAccountControl
	inChainRule     = "1.2.840.113556.1.4.1941" // matches through nested groups
	// Windows counts 100 ns from the year 1601.
	ticksPerSecond, secondsBefore1970 = 10_000_000, 11_644_473_600
)

var (
	principalName = regexp.MustCompile(`^\$\{username\}@([A-Za-z0-9_.-]+)$`)
	membership    = regexp.MustCompile(`\((?i:member)(:[0-9.]+:)?=\$\{dn\}\)`)
)

// usePrincipalNames turns a user_dn of the form ${username}@domain into a search, because such a
// name can bind but is no DN. Active Directory accepts it for either of two attributes.
func (d *directory) usePrincipalNames() error {
	match := principalName.FindStringSubmatch(d.UserDN)
	if match == nil {
		return nil
	}
	if d.BindDN == "" && d.GroupFilter != "" {
		return errors.New("logins.ldap.group_filter needs bind_dn, because Active Directory refuses anonymous searches")
	}
	d.domain, d.Base = match[1], cmp.Or(d.Base, "dc="+strings.ReplaceAll(match[1], ".", ",dc="))
	d.UserFilter, d.UserDN = "(|(sAMAccountName=${username})(userPrincipalName="+d.UserDN+"))", ""
	return nil
}

// isWrongPassword reports whether a bind has failed because of the password itself. The cause is
// then neither a lockout nor a replica that is behind, so repeating the bind cannot help.
func isWrongPassword(err error) bool { return strings.Contains(err.Error(), "data 52e,") }

// isInactive reports whether an account is disabled or has expired. A lockout does not count,
// because anybody could cause one to disconnect the user.
func isInactive(entry *ldap.Entry, now time.Time) bool {
	// A missing attribute reads as 0, which means no flags and no expiry.
	flags, _ := strconv.ParseInt(entry.GetEqualFoldAttributeValue("userAccountControl"), 10, 64)
	expires, _ := strconv.ParseInt(entry.GetEqualFoldAttributeValue("accountExpires"), 10, 64)
	return flags&accountDisabled != 0 || expires > 0 && expires/ticksPerSecond-secondsBefore1970 <= now.Unix()
}

// primaryGroupsOf returns a user's primary group, which does not list the user as a member. If
// group_filter follows nested groups, the result also includes the groups that contain it.
func (d *directory) primaryGroupsOf(conn *ldap.Conn, name string, user *ldap.Entry) ([]*ldap.Entry, error) {
	sid := slices.Clone(user.GetEqualFoldRawAttributeValue("objectSid"))
	id, err := strconv.ParseUint(user.GetEqualFoldAttributeValue("primaryGroupID"), 10, 32)
	if err != nil || len(sid) < 4 || !membership.MatchString(d.GroupFilter) {
		return nil, nil
	}
	binary.LittleEndian.PutUint32(sid[len(sid)-4:], uint32(id)) // the rest identifies the domain
	groups, err := d.findGroups(conn, "(objectSid="+ldap.EscapeFilter(string(sid))+")")
	if len(groups) == 0 {
		return nil, err
	}
	return d.findGroups(conn, d.primaryFilter(name, user.DN, groups[0].DN))
}

// primaryFilter returns group_filter for a membership through the primary group. The filter's other
// conditions still apply.
func (d *directory) primaryFilter(name, userDN, groupDN string) string {
	group := strings.ReplaceAll(ldap.EscapeFilter(groupDN), "$", `\24`) // the result must not contain a filter variable
	return fillFilter(membership.ReplaceAllStringFunc(d.GroupFilter, func(clause string) string {
		isPrimary := "(distinguishedName=" + group + ")"
		if !strings.Contains(clause, inChainRule) {
			return isPrimary
		}
		return "(|" + isPrimary + strings.ReplaceAll(clause, "${dn}", group) + ")"
	}), name, userDN)
}
