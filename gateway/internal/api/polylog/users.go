package polylog

import (
	"github.com/polylog-broker/polylog/gateway/internal/api"
	"github.com/polylog-broker/polylog/gateway/internal/definitions"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// patchUser changes only the tags or the password, whichever the body names.
func (c *call) patchUser() (any, error) {
	f, err := c.Fields()
	if err != nil {
		return nil, err
	}
	given, err := definitions.ReadUser(c.Path["user"], f)
	if err != nil {
		return nil, err
	}
	_, err = c.Table.SetUser(c.Ctx, c.By(), given.Name, func(u *access.User, exists bool) error {
		if !exists {
			return &access.NotFoundError{What: "user", Name: given.Name}
		}
		if f.Has("tags") {
			u.Tags = given.Tags
		}
		if f.Has("password") || f.Has("password_hash") {
			given.Password.Set(u)
		}
		return nil
	})
	return api.NoContent, err
}
