package access

import (
	"context"
	"slices"
)

const usersPerChange = 1000

// SetUsers is SetUser for many users, with one transaction for each thousand. After an error some
// of the users may have been changed.
func (t *Table) SetUsers(ctx context.Context, by string, names []string, change func(u *User, exists bool) error) error {
	for some := range slices.Chunk(names, usersPerChange) {
		err := t.change(ctx, by, func(e *edit) error {
			for _, name := range some {
				if _, err := e.setUser(name, change); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
