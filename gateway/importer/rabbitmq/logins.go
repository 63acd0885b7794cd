package rabbitmq

import (
	"context"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/importer/sidebyside"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// Merging two brokers' users can lock out the clients of either.

const ownPasswordDiffers = "that user runs the importer, and keeps its different password at Polylog; run the importer as another user"

// lockouts returns by vhost the source's users whom the node is certain to refuse.
func (a *accessFollower) lockouts(n *nodeRules, rules []*rule) map[string][]sidebyside.Lockout {
	if !a.Definitions { // clients may get other credentials
		return nil
	}
	all, ownDiffers := map[string][]sidebyside.Lockout{}, a.hasOtherPassword(rules)
	for _, r := range rules {
		switch {
		case r.section != "permissions":
		case r.user == a.Node.User && ownDiffers:
			all[r.vhost] = append(all[r.vhost], sidebyside.Lockout{User: r.user, Reason: ownPasswordDiffers})
		case n.rules[r.at] == nil && !n.isExempt[r.user] && r.user != access.GuestName:
			all[r.vhost] = append(all[r.vhost], sidebyside.Lockout{User: r.user, Reason: "add the user and its permissions in the vhost"})
		}
	}
	return all
}

// hasOtherPassword reports whether the importer's Polylog user has a different password at the
// source.
func (r *RabbitMQ) hasOtherPassword(rules []*rule) bool {
	path := userPath(r.Node.User)
	for _, u := range rules {
		if hash := u.fields.text("password_hash"); u.at == path && hash != "" && r.Node.Password != "" {
			p, err := auth.ParseHash(hash, u.fields.text("hashing_algorithm"))
			return err == nil && !p.Matches(r.Node.Password)
		}
	}
	return false
}

// warnOfLogins describes what importing the file does to the clients of both brokers.
func (r *RabbitMQ) warnOfLogins(ctx context.Context, file definitions) error {
	if len(file.entries("users")) == 0 {
		return nil
	}
	read := (&accessFollower{RabbitMQ: r}).readNode
	if r.Both { // -both does not reimport an entry that is unchanged at the source
		read = r.access.recall
	}
	n, err := read(ctx)
	if err != nil {
		return err
	}
	rules := rulesOf(file)
	if r.hasOtherPassword(rules) {
		r.WarnOnce("the source's clients of the user %q cannot log in at Polylog: %s", r.Node.User, ownPasswordDiffers)
	}
	var passwords, permissions []string
	storesUsers := false
	for _, u := range n.choose(rules, func(u *rule) bool { return u.user != "" && u.limit == "" && !n.isOld(u) }) {
		storesUsers = true
		switch mine := n.rules[u.at]; {
		case mine == nil || mine.isLike(u):
		case u.section == "users":
			passwords = append(passwords, u.id())
		default:
			permissions = append(permissions, u.id())
		}
	}
	if len(passwords) > 0 {
		r.WarnOnce("the import REPLACES the passwords and tags of these users at Polylog; if the passwords differ, "+
			"first give their Polylog clients another user: %s", importer.SomeOf(passwords))
	}
	if len(permissions) > 0 {
		r.WarnOnce("the import REPLACES these permissions at Polylog; first add what Polylog's clients need at the source: %s", importer.SomeOf(permissions))
	}
	if storesUsers {
		return r.WarnOfAnonymousClients(ctx)
	}
	return nil
}
