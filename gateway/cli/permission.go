package cli

import (
	"flag"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func permissionCommand() Command {
	return apiGroup("permission", "manage user permissions", "administrator", func() []apiCall { return append(permissionCalls(), aclCalls...) })
}

func permissionCalls() []apiCall {
	return []apiCall{
		{
			name: "permission list", arguments: "[USER]", summary: "list permissions", about: "Lists the permissions of one user or all users. For single names, use list-write and list-read.",
			define: func(fs *flag.FlagSet) apiAction {
				return listing(fs, ofUser("permissions"), []any{"USER", "VHOST", "CONFIGURE", "WRITE", "READ"}, func(p access.Permission) []any {
					return []any{word(p.User), word(p.Vhost), word(p.Configure), word(p.Write), word(p.Read)}
				})
			},
		},
		{
			name: "permission set", arguments: "USER CONFIGURE WRITE READ", summary: "set a user's permissions in a vhost",
			about: "As in RabbitMQ, permissions are three regular expressions. They match the names of queues, topics,\n" +
				"exchanges and groups, and are not anchored. '.*' matches every name, and '' matches none.",
			define: guarded(changeGrant(http.MethodPut, "permissions", "set the permission", "configure", "write", "read")),
		},
		{
			name: "permission clear", arguments: "USER", summary: "revoke a user's permissions in a vhost",
			about: "Revokes the permissions and closes the connections that depend on them.\n" +
				"Permissions from allow-write and allow-read are unchanged.",
			define: guarded(changeGrant(http.MethodDelete, "permissions", "cleared the permission")),
		},
		{
			name: "permission list-topic", arguments: "[USER]", summary: "list topic permissions",
			about: "Lists the topic permissions of one user or all users.",
			define: func(fs *flag.FlagSet) apiAction {
				return listing(fs, ofUser("topic-permissions"), []any{"USER", "VHOST", "EXCHANGE", "WRITE", "READ"}, func(p access.TopicPermission) []any {
					return []any{word(p.User), word(p.Vhost), word(p.Exchange), word(p.Write), word(p.Read)}
				})
			},
		},
		{
			name: "permission set-topic", arguments: "USER EXCHANGE WRITE READ", summary: "restrict a user's routing keys on a topic exchange",
			about: "Sets two regular expressions that match the routing keys and binding keys of a topic exchange. They can\n" +
				"contain {username}, {vhost} and {client_id}. Topic permissions on amq.topic also apply to MQTT.",
			define: guarded(changeGrant(http.MethodPut, "topic-permissions", "set the topic permission", "exchange", "write", "read")),
		},
		{
			name: "permission clear-topic", arguments: "USER [EXCHANGE]", summary: "remove a user's routing key restrictions",
			about:  "Removes a user's topic permissions for one exchange or all exchanges.",
			define: guarded(changeGrant(http.MethodDelete, "topic-permissions", "cleared the topic permissions")),
		},
		{
			name: "permission list-write", arguments: "[USER]", summary: "list per-queue write permissions",
			about: "Lists the per-queue write permissions of one user or all users. These include Kafka ACLs that allow\n" +
				"Write on a literal name from any host.",
			define: func(fs *flag.FlagSet) apiAction {
				return listing(fs, ofUser("write-rights", "polylog"), []any{"USER", "VHOST", "QUEUE"}, func(w access.WriteRight) []any {
					return []any{word(w.User), word(w.Vhost), word(w.Queue)}
				})
			},
		},
		{
			name: "permission allow-write", arguments: "USER QUEUE...", summary: "allow a user to write to one queue or topic",
			about: "Allows the user to write to the queue or topic with this exact name, using any protocol. It does not\n" +
				"have to exist yet, and the permission remains if a queue adopts the topic. No other permission\n" +
				"is required, except write on amq.topic for MQTT.",
			define: changeWriteRight(http.MethodPut, "allowed %s to write to %s in vhost %s"),
		},
		{
			name: "permission clear-write", arguments: "USER QUEUE...", summary: "revoke a per-queue write permission",
			about:  "Revokes a permission granted with allow-write. The user's vhost permissions are unchanged.",
			define: guarded(changeWriteRight(http.MethodDelete, "cleared the right of %s to write to %s in vhost %s")),
		},
		{
			name: "permission list-read", summary: "list read permissions for single topics and groups",
			about: "Lists the permissions granted with allow-read. These include Kafka ACLs that allow Read on a literal name\n" +
				"from any host.",
			define: func(fs *flag.FlagSet) apiAction {
				path := func(*apiRequest) string { return apiPath("polylog", "read-rights") }
				return listing(fs, path, []any{"USER", "VHOST", "KIND", "NAME"}, func(r access.ReadRight) []any {
					return []any{word(r.User), word(r.Vhost), r.Kind, word(r.Name)}
				})
			},
		},
		{
			name: "permission allow-read", arguments: "USER NAME...", summary: "allow a user to read one topic, or to use one group",
			about: "Allows the user to read the topic with this exact name, or with -group to use that consumer group. It does\n" +
				"not have to exist yet, and the user's patterns stay as they are. The user can then read all of the topic's\n" +
				"messages, whatever its topic permission is, but cannot remove any from a queue.",
			define: changeReadRight(http.MethodPut, "allowed %s to read KIND %s in vhost %s"),
		},
		{
			name: "permission clear-read", arguments: "USER NAME...", summary: "revoke a read permission for one topic or group",
			about:  "Revokes a permission granted with allow-read. The user's vhost permissions are unchanged.",
			define: guarded(changeReadRight(http.MethodDelete, "cleared the right of %s to read KIND %s in vhost %s")),
		},
	}
}

// ofUser returns the API path of a list, restricted to one user if the command names one.
func ofUser(list string, below ...string) func(*apiRequest) string {
	return func(r *apiRequest) string {
		if r.arguments[0] == "" {
			return apiPath(append(below, list)...)
		}
		return apiPath(append(below, "users", r.arguments[0], list)...)
	}
}

// changeWriteRight returns a command that changes a user's write permission on some queues. The
// format's arguments are the user, a queue and the vhost.
func changeWriteRight(method, done string) func(*flag.FlagSet) apiAction {
	return func(fs *flag.FlagSet) apiAction {
		vhost := fs.String("vhost", topic.DefaultNamespace, "the `VHOST`")
		return func(r *apiRequest) error { return r.changeRights(method, done, "write-rights", *vhost) }
	}
}

// changeReadRight is like changeWriteRight, for reading topics or groups.
func changeReadRight(method, done string) func(*flag.FlagSet) apiAction {
	return func(fs *flag.FlagSet) apiAction {
		vhost, isGroup := fs.String("vhost", topic.DefaultNamespace, "the `VHOST`"), fs.Bool("group", false, "the names are consumer groups")
		return func(r *apiRequest) error {
			kind := access.KindTopic
			if *isGroup {
				kind = access.KindGroup
			}
			return r.changeRights(method, strings.Replace(done, "KIND", string(kind), 1), "read-rights", *vhost, string(kind))
		}
	}
}

// changeRights sends one request for each name after the user.
func (r *apiRequest) changeRights(method, done, list, vhost string, kind ...string) error {
	user, names := r.arguments[0], r.arguments[1:]
	if slices.Contains(names, "") {
		return fmt.Errorf("%s is empty", strings.Trim(strings.Fields(r.call.arguments)[1], "."))
	}
	for _, name := range names {
		path := apiPath(slices.Concat([]string{"polylog", list, vhost, user}, kind, []string{name})...)
		if err := r.change(method, path, nil, fmt.Sprintf(done, word(user), word(name), word(vhost))); err != nil {
			return err
		}
	}
	return nil
}

// changeGrant returns a command whose first argument is a user. The other arguments are the values
// of the body's fields. Without fields they are further parts of the path.
func changeGrant(method, list, done string, fields ...string) func(*flag.FlagSet) apiAction {
	return func(fs *flag.FlagSet) apiAction {
		vhost := fs.String("vhost", topic.DefaultNamespace, "the `VHOST`")
		return func(r *apiRequest) error {
			path, body := []string{list, *vhost, r.arguments[0]}, map[string]string{}
			for i, value := range r.arguments[1:] {
				if fields != nil {
					body[fields[i]] = value
				} else {
					path = append(path, value)
				}
			}
			return r.change(method, apiPath(path...), body, fmt.Sprintf("%s of %s in vhost %s", done, word(r.arguments[0]), word(*vhost)))
		}
	}
}
