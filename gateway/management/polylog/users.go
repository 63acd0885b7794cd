package polylog

import (
	"net/http"
	"slices"

	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/management/preview"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// patchUser changes only the tags or the password, whichever the body names. With expected_tags it
// refuses to overwrite another administrator's change.
func (c *call) patchUser() (any, error) {
	f, err := c.Fields()
	if err != nil {
		return nil, err
	}
	expected := f.Words("expected_tags")
	given, err := definitions.ReadUser(c.Path["user"], f)
	if err != nil {
		return nil, err
	}
	change := func(u *access.User, exists bool) error {
		if !exists {
			return &access.NotFoundError{What: "user", Name: given.Name}
		}
		if f.Has("expected_tags") && !slices.Equal(u.Tags, expected) {
			return httpcall.Refuse(http.StatusPreconditionFailed, "nothing was changed, because somebody else has changed the user's tags to %q", u.Tags)
		}
		if f.Has("tags") {
			u.Tags = given.Tags
		}
		if f.Has("password") || f.Has("password_hash") {
			given.Password.Set(u)
		}
		return nil
	}
	preview.KeepAdministrator(c.Call)
	return preview.ChangeAccess(c.Call, c.Stats.Links, func(t *access.Table) (api.Reply, error) {
		_, err := t.SetUser(c.Ctx, c.By(), given.Name, change)
		return api.NoContent, err
	})
}
