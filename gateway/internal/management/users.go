package management

import (
	"cmp"
	"slices"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// orEmpty makes JSON show [] for a nil slice.
func orEmpty[T any](values []T) []T {
	if values == nil {
		return []T{}
	}
	return values
}

func (c *call) whoami() (any, error) {
	id := c.caller.Identity
	return object{"name": id.Name, "tags": orEmpty(c.table.Tags(id)), "is_internal_user": id.Token == nil}, nil
}

func (a *API) userDefinition(u access.User) object {
	return object{
		"name": u.Name, "tags": orEmpty(u.Tags), "limits": a.policies().Limits(limitsOfUser(u.Name)),
		"password_hash": u.Hash, "hashing_algorithm": cmp.Or(u.Algorithm, auth.RabbitSHA256),
	}
}

func (a *API) describeUser(u access.User) object {
	o := a.userDefinition(u)
	o["polylog"] = object{"in_settings": u.Fixed}
	return o
}

func (c *call) listUsers() (any, error) { return listOf(c.table.Users(), c.describeUser), nil }

func (c *call) listUsersWithoutPermissions() (any, error) {
	permitted := map[string]bool{}
	for _, p := range c.table.Permissions("", "") {
		permitted[p.User] = true
	}
	users := slices.DeleteFunc(c.table.Users(), func(u access.User) bool { return permitted[u.Name] })
	return listOf(users, c.describeUser), nil
}

func (c *call) getUser() (any, error) {
	u, found := c.table.User(c.path["user"])
	if !found {
		return nil, errNotFound
	}
	return c.describeUser(u), nil
}

// newUser is a user as a body describes it.
type newUser struct {
	name     string
	tags     []string
	password auth.Password
	// keepsSCRAM is set for a user of a definitions file who has no hash. RabbitMQ's list of users has
	// no other way to show one whose password Kafka has set.
	keepsSCRAM bool
}

func readUser(name string, f *fields) (u newUser, err error) {
	u = newUser{name: name, tags: f.words("tags")}
	password, hash, algorithm := f.text("password"), f.text("password_hash"), f.text("hashing_algorithm")
	switch {
	case f.err != nil:
		err = f.err
	case password != "" && hash != "":
		err = badRequest("'password' and 'password_hash' must not both be given")
	case password != "":
		u.password, err = auth.NewPassword(password)
	default:
		u.password, err = auth.ParseHash(hash, algorithm)
	}
	return u, err
}

// setUser stores a user. As in RabbitMQ, a user that comes without a password loses its own.
func (c *call) setUser(given newUser, mustBeNew bool) (created bool, err error) {
	return c.table.SetUser(c.ctx, c.by(), given.name, func(u *access.User, exists bool) error {
		if exists && mustBeNew {
			return badRequest("the user %q exists", given.name)
		}
		u.Tags = given.tags
		if !given.keepsSCRAM || u.Hash != "" {
			given.password.Set(u)
		}
		return nil
	})
}

func (c *call) putUser() (any, error) {
	f, err := c.fields()
	if err != nil {
		return nil, err
	}
	if _, named := f.values["tags"]; !named {
		f.refuse("tags", "is missing")
	}
	u, err := readUser(c.path["user"], f)
	if err != nil {
		return nil, err
	}
	created, err := c.setUser(u, c.request.Header.Get("If-None-Match") == "*")
	return stored(created), err
}

// patchUser changes only the tags or the password, whichever the body names.
func (c *call) patchUser() (any, error) {
	f, err := c.fields()
	if err != nil {
		return nil, err
	}
	given, err := readUser(c.path["user"], f)
	if err != nil {
		return nil, err
	}
	_, err = c.table.SetUser(c.ctx, c.by(), given.name, func(u *access.User, exists bool) error {
		if !exists {
			return &access.NotFoundError{What: "user", Name: given.name}
		}
		if f.has("tags") {
			u.Tags = given.tags
		}
		if f.has("password") || f.has("password_hash") {
			given.password.Set(u)
		}
		return nil
	})
	return noContent, err
}

func (c *call) deleteUser() (any, error) {
	return noContent, c.removeUser(c.path["user"])
}

// deleteUsers passes over users that do not exist.
func (c *call) deleteUsers() (any, error) {
	f, err := c.fields()
	if err != nil {
		return nil, err
	}
	names := f.words("users")
	if !f.has("users") {
		f.refuse("users", "is missing")
	}
	if f.err != nil {
		return nil, f.err
	}
	for _, name := range names {
		if err := c.removeUser(name); err != nil && !isNotInTable(err) {
			return nil, err
		}
	}
	return noContent, nil
}
