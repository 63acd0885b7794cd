package authbackend

import (
	"cmp"
	"encoding/hex"
	"regexp"
	"strings"

	"github.com/go-ldap/ldap/v3"

	"github.com/polylog-broker/polylog/internal/extauth"
)

// otherNamesMax bounds the alternative login names that sessions and links store with a user.
const otherNamesMax = 64

// comparison is a part of a filter or DN, such as mail=${username}@example.com.
type comparison struct{ attribute, prefix, suffix string }

var nameComparison = regexp.MustCompile(`([A-Za-z][A-Za-z0-9-]*)(?::[^=(),]*)?=([^=(),]*)\$\{username\}([^(),+]*)`)

func comparisonsIn(filter string) (all []comparison) {
	for _, match := range nameComparison.FindAllStringSubmatch(filter, -1) {
		all = append(all, comparison{match[1], match[2], match[3]})
	}
	return all
}

// loginName returns the name that makes the comparison match a value, or "".
func (c comparison) loginName(value string) string {
	start, end := len(c.prefix), len(value)-len(c.suffix)
	if start >= end || !strings.EqualFold(value[:start], c.prefix) || !strings.EqualFold(value[end:], c.suffix) {
		return ""
	}
	return value[start:end]
}

// attributes lists the attributes to read from a user's entry. Servers ignore unknown ones.
func (d *directory) attributes() []string {
	all := []string{"entryUUID", "objectGUID", "objectSid", "primaryGroupID", "userAccountControl", "accountExpires"}
	for _, c := range d.names {
		all = append(all, c.attribute)
	}
	return all
}

// userOf returns the names and the ID in an entry.
func (d *directory) userOf(entry *ldap.Entry) extauth.User {
	u := extauth.User{
		Name: d.nameOf(entry),
		ID:   cmp.Or(entry.GetEqualFoldAttributeValue("entryUUID"), hex.EncodeToString(entry.GetEqualFoldRawAttributeValue("objectGUID"))),
	}
	// With several comparisons, the short name may find another entry as well.
	if short := d.names[0].loginName(u.Name); short != u.Name && len(d.names) == 1 {
		u.Short = short
	} else if d.domain != "" { // such a user binds with the principal name, as in RabbitMQ
		u.Short = d.names[1].loginName(entry.GetEqualFoldAttributeValue(d.names[1].attribute))
	}
	for _, c := range d.names {
		for _, value := range entry.GetEqualFoldAttributeValues(c.attribute) {
			if name := c.loginName(value); name != "" && !u.HasName(name) && len(u.Others) < otherNamesMax {
				u.Others = append(u.Others, name)
			}
		}
	}
	return u
}

// nameOf returns the directory's spelling of a user's name, or "". It must not depend on what the
// client has sent, or another spelling would evade a deny. If the attribute has several values, the
// one in the DN is used.
func (d *directory) nameOf(entry *ldap.Entry) string {
	if values := entry.GetEqualFoldAttributeValues(d.names[0].attribute); len(values) == 1 {
		return values[0]
	}
	if dn, err := ldap.ParseDN(entry.DN); err == nil && len(dn.RDNs) > 0 {
		for _, a := range dn.RDNs[0].Attributes {
			if strings.EqualFold(a.Type, d.names[0].attribute) {
				return a.Value
			}
		}
	}
	return ""
}

// isSameAccount reports whether a recheck has found the entry that the login had found.
func isSameAccount(found *extauth.User, s extauth.Subject) bool {
	return found.HasName(s.Name) && (found.ID == s.ID || found.ID == "" || s.ID == "")
}
