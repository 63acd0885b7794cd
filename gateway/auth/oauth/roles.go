package oauth

import "github.com/polylog-broker/polylog/viewlayer/access"

// RoleGrants returns the function that resolves the roles of a user without a token. Both
// {username} and {sub} stand for the user's name.
func RoleGrants(scopesOf map[string][]string) func(user string, roles []string) (*access.Token, error) {
	return func(user string, roles []string) (*access.Token, error) {
		var scopes []string
		for _, role := range roles {
			scopes = append(scopes, scopesOf[role]...)
		}
		return readScopes(scopes, map[string]any{"username": user, "sub": user})
	}
}
