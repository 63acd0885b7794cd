package cli

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/config"
)

func userCommand() Command {
	return apiGroup("user", "manage users", "administrator", userCalls)
}

const aboutNewPassword = "The new password comes from -new-password-file, $" + config.NewPasswordEnv + " or standard input."

func userCalls() []apiCall {
	return []apiCall{
		{name: "user list", summary: "list users and their tags", about: "Lists the users defined in the configuration and those added at runtime.", define: listUsers},
		passwordImport,
		{
			name: "user add", arguments: "USER", summary: "add a user", define: addUser,
			about: "Adds a user without permissions. Grant them with 'polylog permission set'.\n" + aboutNewPassword,
		},
		{
			name: "user password", arguments: "USER", summary: "change a user's password", define: guarded(changePassword),
			about: "Changes a user's password. Existing connections stay open.\n" + aboutNewPassword,
		},
		{
			name: "user tags", arguments: "USER TAGS", summary: "replace a user's tags",
			about: "Replaces a user's tags with the comma-separated TAGS. Pass '' to remove all tags.\n" +
				"Recognized tags: management, policymaker, monitoring, administrator, impersonator.",
			define: guarded(withoutFlags(func(r *apiRequest) error {
				name, tags := r.arguments[0], r.arguments[1]
				return r.change(http.MethodPatch, apiPath("polylog", "users", name), map[string]string{"tags": tags}, "changed the tags of "+word(name))
			})),
		},
		{
			name: "user delete", arguments: "USER", summary: "delete a user",
			about: "Deletes a user with its permissions, and closes its connections.",
			define: guarded(withoutFlags(func(r *apiRequest) error {
				return r.change(http.MethodDelete, apiPath("users", r.arguments[0]), nil, "deleted user "+word(r.arguments[0]))
			})),
		},
	}
}

func listUsers(fs *flag.FlagSet) apiAction {
	// The hash is left out, because a password can be guessed from it.
	type user struct {
		Name   string   `json:"name"`
		Tags   []string `json:"tags"`
		Origin origin   `json:"polylog"`
	}
	return listing(fs, func(*apiRequest) string { return apiPath("users") }, []any{"USER", "TAGS", "DEFINED IN"},
		func(u user) []any { return []any{word(u.Name), words(u.Tags), u.Origin} })
}

// newPassword adds the flags for a new password, and returns a function that reads it.
func newPassword(fs *flag.FlagSet) func(*apiRequest) (string, error) {
	file := fs.String("new-password-file", "", "read the new password from `FILE`")
	none := fs.Bool("no-password", false, "set no password, so that the user must authenticate with a client certificate")
	return func(r *apiRequest) (string, error) {
		if *none {
			return "", nil
		}
		prompt := "new password of " + word(r.arguments[0])
		password, err := r.readPassword(*file, config.NewPasswordEnv, prompt)
		if errors.Is(err, errNoPassword) && *file == "" {
			password, err = r.readPassword("-", config.NewPasswordEnv, prompt)
		}
		if errors.Is(err, errNoPassword) {
			err = fmt.Errorf("%s has no password; -no-password allows a user without one", cmp.Or(*file, "standard input"))
		}
		return password, err
	}
}

func addUser(fs *flag.FlagSet) apiAction {
	tags, read := fs.String("tags", "", "the user's comma-separated `TAGS`"), newPassword(fs)
	return func(r *apiRequest) error {
		password, err := read(r)
		if err != nil {
			return err
		}
		r.header.Set("If-None-Match", "*")
		name := r.arguments[0]
		return r.change(http.MethodPut, apiPath("users", name), map[string]string{"password": password, "tags": *tags}, "added user "+word(name))
	}
}

func changePassword(fs *flag.FlagSet) apiAction {
	read := newPassword(fs)
	return func(r *apiRequest) error {
		password, err := read(r)
		if err != nil {
			return err
		}
		name := r.arguments[0]
		return r.change(http.MethodPatch, apiPath("polylog", "users", name), map[string]string{"password": password}, "changed the password of "+word(name))
	}
}
