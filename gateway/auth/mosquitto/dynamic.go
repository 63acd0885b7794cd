package mosquitto

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/internal/textfile"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// The dynamic security plugin evaluates a client's rules in priority order, and separately for
// publishing, subscribing and receiving. An ACL file has no order, and its deny applies to both
// directions. Where the two differ, the translation allows less, and warns about it.

// Translation is the dynamic security plugin's file, converted to a password file and an ACL file.
// Passwords is nil if it would be empty.
type Translation struct {
	Passwords, ACL []byte
	Left           []Left
	Warnings       []string
}

// Left is a user or a permission that the translation omits.
type Left struct{ What, Why string }

type dynamicFile struct {
	Clients        []dynamicClient
	Groups         []dynamicGroup
	Roles          []dynamicRole
	AnonymousGroup string
	Defaults       defaults `json:"defaultACLAccess"`

	groups  map[string]dynamicGroup
	roles   map[string]dynamicRole
	members map[string][]reference // the groups that list a client, by client name
}

// defaults holds what the plugin allows if no rule matches. Anything that the file omits is denied.
type defaults struct{ PublishClientSend, PublishClientReceive, Subscribe bool }

type dynamicClient struct {
	Username, ClientID string
	Password, Salt     string
	Iterations         int
	Encoded            string `json:"encoded_password"`
	Disabled           bool
	Roles, Groups      []reference
}

type dynamicGroup struct {
	Groupname      string
	Roles, Clients []reference
}

type dynamicRole struct {
	Rolename string
	ACLs     []dynamicRule
}

type dynamicRule struct {
	Type     string `json:"acltype"`
	Topic    string
	Priority int
	Allow    bool
}

// reference names a role, a group or a client.
type reference struct {
	Rolename, Groupname, Username string
	Priority                      *int
}

const (
	send, receive    = "publishClientSend", "publishClientReceive"
	subscribe        = "subscribePattern"
	subscribeLiteral = "subscribeLiteral"

	// dynamicRulesMax limits the rules of one client, because all pairs of them are compared.
	dynamicRulesMax = 2000
	// translatedMax bounds the rules of all clients, which can share their roles.
	translatedMax = 1 << 20
)

// TranslateDynamicSecurity reads the JSON file of Mosquitto's dynamic security plugin.
func TranslateDynamicSecurity(file []byte) (t Translation, err error) {
	f, err := readDynamic(file)
	if err != nil {
		return t, err
	}
	acl, total := access.MQTTACL{}, 0
	if f.AnonymousGroup != "" {
		acl[access.AnonymousName] = t.translate("anonymous clients", f.Defaults, f.rulesOf(dynamicClient{Groups: []reference{{Groupname: f.AnonymousGroup}}}))
	}
	if f.Defaults.PublishClientSend || f.Defaults.Subscribe && f.Defaults.PublishClientReceive {
		t.Warnings = append(t.Warnings, "defaultACLAccess allows NOTHING here on topics that begin with $ other than $SYS, "+
			"and nothing to anonymous clients unless the file has an anonymousGroup")
	}
	for _, c := range f.Clients {
		who := fmt.Sprintf("the user %.255q", c.Username)
		if why := c.blocker(); why != "" {
			t.Left = append(t.Left, Left{who, why})
			continue
		}
		if c.Disabled { // an earlier import may have created the user, who now loses its rules
			acl[c.Username] = nil
			continue
		}
		if c.ClientID != "" {
			t.Left = append(t.Left, Left{"the client id of " + who, "here the user may connect with any id"})
		}
		t.Passwords = fmt.Appendf(t.Passwords, "%s:%s\n", c.Username, c.hash())
		acl[c.Username] = t.translate(who, f.Defaults, f.rulesOf(c))
		if total += len(acl[c.Username]); total > translatedMax {
			return t, fmt.Errorf("its clients have more than %d rules", translatedMax)
		}
	}
	if total+len(acl[access.AnonymousName]) == 0 { // an ACL file needs a rule
		acl[access.AnonymousName] = []access.MQTTRule{{Access: access.MQTTDeny, Filter: "#"}}
	}
	t.ACL = []byte(FormatACL(acl))
	return t, nil
}

func readDynamic(file []byte) (*dynamicFile, error) {
	text, err := textfile.Decode(file)
	if err != nil {
		return nil, err
	}
	f := &dynamicFile{
		groups: map[string]dynamicGroup{}, roles: map[string]dynamicRole{}, members: map[string][]reference{},
	}
	if json.Unmarshal(text, f) != nil || len(f.Clients) == 0 { // the decoder's error could quote a hash
		return nil, errors.New("it is not the plugin's JSON, or has no clients")
	}
	for _, r := range f.Roles {
		for i, rule := range r.ACLs {
			for _, kind := range []string{send, receive, subscribe, subscribeLiteral} {
				if strings.EqualFold(rule.Type, kind) { // the plugin ignores case too
					r.ACLs[i].Type = kind
				}
			}
		}
		slices.SortStableFunc(r.ACLs, func(a, b dynamicRule) int { return cmp.Compare(b.Priority, a.Priority) })
		f.roles[r.Rolename] = r
	}
	for _, g := range f.Groups {
		f.groups[g.Groupname] = g
		for _, c := range g.Clients {
			f.members[c.Username] = append(f.members[c.Username], reference{Groupname: g.Groupname, Priority: c.Priority})
		}
	}
	return f, nil
}

func (c dynamicClient) hash() string {
	return cmp.Or(c.Encoded, fmt.Sprintf("$7$%d$%s$%s", c.Iterations, c.Salt, c.Password))
}

// blocker says why a client cannot become a user, or returns "".
func (c dynamicClient) blocker() string {
	if !fitsLine(c.Username) || c.Username[0] == '#' || (&access.User{Name: c.Username}).Check() != nil {
		return "its name cannot stand in Mosquitto's files, or is not allowed here"
	}
	if c.Disabled {
		return ""
	}
	if _, err := ParsePasswords([]byte(c.Username + ":" + c.hash())); err != nil || !fitsLine(c.hash()) {
		return "it has no password with a hash of PBKDF2; add it with `polylog user add`, and give it rights"
	}
	return ""
}

// fitsLine reports whether a text can be written to a line of a file and read back unchanged.
func fitsLine(text string) bool {
	return text != "" && text == strings.TrimSpace(text) && !strings.ContainsFunc(text, isInvisible) && !strings.Contains(text, " #")
}

// inOrder sorts as the plugin does: by priority, which is -1 if it is absent, and then by name.
func inOrder(references []reference) []reference {
	priority := func(r reference) int { return *cmp.Or(r.Priority, new(-1)) }
	return slices.SortedFunc(slices.Values(references), func(a, b reference) int {
		return cmp.Or(cmp.Compare(priority(b), priority(a)), cmp.Compare(a.Rolename+a.Groupname, b.Rolename+b.Groupname))
	})
}

// rulesOf returns a client's rules in the order in which the plugin evaluates them. It stops when
// there are more than dynamicRulesMax.
func (f *dynamicFile) rulesOf(c dynamicClient) (rules []dynamicRule) {
	roles := inOrder(c.Roles)
	for _, g := range inOrder(slices.Concat(c.Groups, f.members[c.Username])) {
		roles = append(roles, inOrder(f.groups[g.Groupname].Roles)...)
	}
	has := map[string]bool{}
	for _, role := range roles {
		if !has[role.Rolename] && len(rules) <= dynamicRulesMax {
			has[role.Rolename], rules = true, append(rules, f.roles[role.Rolename].ACLs...)
		}
	}
	for i, r := range rules {
		levels := strings.Split(r.Topic, "/")
		for j, level := range levels {
			if level == "%u" && c.Username != "" && !strings.ContainsAny(c.Username, "+#/") {
				levels[j] = c.Username
			}
		}
		rules[i].Topic = strings.Join(levels, "/")
	}
	return rules
}

// translate returns the ACL lines for some rules. The lines allow nothing that the rules deny.
func (t *Translation) translate(who string, otherwise defaults, rules []dynamicRule) (lines []access.MQTTRule) {
	leave := func(filter, why string) {
		t.Left = append(t.Left, Left{fmt.Sprintf("a right of %s on %.200q", who, filter), why})
	}
	if len(rules) > dynamicRulesMax {
		leave("#", fmt.Sprintf("it has more than %d rules, and gets none", dynamicRulesMax))
		return nil
	}
	allowed, denied := map[string][]string{}, map[string][]string{} // keyed by rule type
	var overruled []string                                          // the allowed filters that come before a deny
	for _, r := range rules {
		kind := strings.Replace(r.Type, subscribeLiteral, subscribe, 1)
		filter, isExact := widened(r.Topic)
		switch {
		case kind != send && kind != receive && kind != subscribe: // everybody may unsubscribe here
		case r.Allow && !isExact:
			leave(r.Topic, "an ACL file cannot have this filter for one user")
		case r.Allow:
			allowed[kind] = append(allowed[kind], filter)
		case r.Type == subscribeLiteral && strings.ContainsAny(filter, "+#"):
			leave(r.Topic, "here it may subscribe with this filter, and gets the messages that it may read")
		default:
			denied[kind] = append(denied[kind], filter)
			if !isExact || overlaps(filter, allowed[kind]) {
				overruled = append(overruled, filter)
			}
		}
	}
	for kind, allows := range map[string]bool{
		send: otherwise.PublishClientSend, receive: otherwise.PublishClientReceive, subscribe: otherwise.Subscribe,
	} {
		if allows {
			allowed[kind] = append(allowed[kind], "#", "$SYS/#")
		}
	}
	writes, reads := distinct(allowed[send]), distinct(intersections(distinct(allowed[subscribe]), distinct(allowed[receive])))
	add := func(kind access.MQTTAccess, filters ...string) {
		for _, filter := range filters {
			lines = append(lines, access.MQTTRule{Access: kind, Filter: filter})
		}
	}
	add(access.MQTTWrite, writes...)
	add(access.MQTTRead, reads...)
	noReads := slices.Concat(denied[receive], denied[subscribe])
	for _, filter := range distinct(slices.Concat(denied[send], noReads)) {
		stopsWrites, stopsReads := slices.Contains(denied[send], filter), slices.Contains(noReads, filter)
		if !(stopsWrites && overlaps(filter, writes)) && !(stopsReads && overlaps(filter, reads)) {
			continue // no rule allows what this rule denies
		}
		add(access.MQTTDeny, filter)
		if slices.Contains(overruled, filter) || !stopsWrites && overlaps(filter, writes) || !stopsReads && overlaps(filter, reads) {
			leave(filter, "here its deny holds for reading and writing, whatever the priorities, so it allows less")
		}
	}
	return lines
}

// widened returns a filter that is valid in an ACL line, and that matches at least what a rule's
// filter matches.
func widened(filter string) (_ string, isExact bool) {
	if !fitsLine(filter) || (access.MQTTRule{Access: access.MQTTRead, Filter: filter}).Check() != nil {
		return "#", false
	}
	levels := strings.Split(filter, "/")
	for i, level := range levels {
		if level == "%c" || level == "%u" {
			levels[i] = "+"
		}
	}
	wide := strings.Join(levels, "/")
	return wide, wide == filter
}

func distinct(filters []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(filters)))
}

func overlaps(filter string, others []string) bool {
	return slices.ContainsFunc(others, func(other string) bool { return intersection(filter, other) != "" })
}

func intersections(some, others []string) (all []string) {
	for _, a := range some {
		for _, b := range others {
			if both := intersection(a, b); both != "" {
				all = append(all, both)
			}
		}
	}
	return all
}

// intersection returns the filter of the topics that two filters both match, or "".
func intersection(first, second string) string {
	if (first[0] == '$') != (second[0] == '$') { // a wildcard does not match a leading $
		return ""
	}
	a, b := strings.Split(first, "/"), strings.Split(second, "/")
	for i := 0; ; i++ {
		switch {
		case i < len(a) && a[i] == "#":
			return strings.Join(append(a[:i], b[i:]...), "/")
		case i < len(b) && b[i] == "#", i == len(a) && i == len(b):
			return strings.Join(a, "/")
		case i == len(a) || i == len(b):
			return ""
		case a[i] == "+":
			a[i] = b[i]
		case b[i] != "+" && a[i] != b[i]:
			return ""
		}
	}
}
