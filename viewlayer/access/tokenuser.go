package access

import (
	"slices"
	"strings"
)

// With oauth.local_users, a token can represent a stored user. Its identity then has that user's
// name without TokenPrefix, and ends when the user is deleted or gets a password.

// AcceptsTokens reports whether a token may represent the user. A user with a password may not be
// the same person as the issuer's user of that name.
func (u User) AcceptsTokens() bool { return !u.Fixed && u.Hash == "" && len(u.Verifiers) == 0 }

// isOnlyToken reports whether an identity is a token that represents no stored user.
func (id *Identity) isOnlyToken() bool {
	return id.Kind() == TokenIdentity && strings.HasPrefix(id.Name, TokenPrefix)
}

// tagsOfToken is Table.tags for an identity with a token. u has the identity's name, or is nil.
func tagsOfToken(id *Identity, u *User) ([]string, error) {
	switch {
	case id.isOnlyToken():
		return id.Token.Tags, nil
	case u == nil || !u.AcceptsTokens():
		return nil, &NotFoundError{"passwordless user", id.Name}
	}
	return slices.Concat(u.Tags, id.Token.Tags), nil
}
