package definitions

import (
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/management/preview"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// onTable returns a step that changes the access table, and keeps the change for the preview.
func (im *importing) onTable(change func(*access.Table) error) func() error {
	im.accessChanges = append(im.accessChanges, change)
	return func() error { return change(im.Table) }
}

// confirm returns the effects of the file's users, permissions and policies, or refuses them.
func (im *importing) confirm(runner *links.Runner) ([]api.Effect, error) {
	draft := im.Table.Draft()
	for _, change := range im.accessChanges {
		_ = change(draft) // a change fails in a vhost that the file creates, where nothing can be lost
	}
	canAdminister := func(u access.User) bool { return u.CanAdminister() }
	if im.Caller.Identity.Kind() == access.LocalIdentity && !slices.ContainsFunc(draft.Users(), canAdminister) {
		return nil, access.ErrLastAdministrator
	}
	effects, err := preview.Access(im.Call, runner, draft)
	for _, vhost := range slices.Sorted(maps.Keys(im.inFile)) {
		if err == nil {
			var more []api.Effect
			more, err = preview.Policies(im.Call, vhost, im.inFile[vhost], nil)
			effects = append(effects, more...)
		}
	}
	return im.Confirm(effects, err)
}
