package cli

import (
	"errors"
	"flag"
	"fmt"
	"net/http"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func permissionCommand() Command {
	return apiGroup("permission", "list, set and clear the permissions of users", "administrator", func() []apiCall { return append(permissionCalls(), aclCalls...) })
}

func permissionCalls() []apiCall {
	return []apiCall{
		{
			name: "permission list", arguments: "[USER]", summary: "list the permissions", about: "Lists the permissions of one user, or of all. list-write has the rights on single queues.",
			define: func(fs *flag.FlagSet) apiAction {
				return listing(fs, ofUser("permissions"), []any{"USER", "VHOST", "CONFIGURE", "WRITE", "READ"}, func(p access.Permission) []any {
					return []any{word(p.User), word(p.Vhost), word(p.Configure), word(p.Write), word(p.Read)}
				})
			},
		},
		{
			name: "permission set", arguments: "USER CONFIGURE WRITE READ", summary: "set a user's permission in a vhost",
			about: "Sets three regular expressions over the names of queues, topics, exchanges and groups, as RabbitMQ\n" +
				"has them. They are not anchored. '.*' matches all names, and '' none.",
			define: changeGrant(http.MethodPut, "permissions", "set the permission", "configure", "write", "read"),
		},
		{
			name: "permission clear", arguments: "USER", summary: "take a user's permission in a vhost away",
			about:  "Takes the permission away, and closes the connections that relied on it. The user's rights to\nwrite to single queues stay.",
			define: changeGrant(http.MethodDelete, "permissions", "cleared the permission"),
		},
		{
			name: "permission list-topic", arguments: "[USER]", summary: "list the topic permissions",
			about: "Lists the topic permissions of one user, or of all.",
			define: func(fs *flag.FlagSet) apiAction {
				return listing(fs, ofUser("topic-permissions"), []any{"USER", "VHOST", "EXCHANGE", "WRITE", "READ"}, func(p access.TopicPermission) []any {
					return []any{word(p.User), word(p.Vhost), word(p.Exchange), word(p.Write), word(p.Read)}
				})
			},
		},
		{
			name: "permission set-topic", arguments: "USER EXCHANGE WRITE READ", summary: "limit a user's keys on a topic exchange",
			about: "Sets two regular expressions over the routing keys and binding keys of a topic exchange. They may\n" +
				"contain {username}, {vhost} and {client_id}. Those of amq.topic also hold for MQTT.",
			define: changeGrant(http.MethodPut, "topic-permissions", "set the topic permission", "exchange", "write", "read"),
		},
		{
			name: "permission clear-topic", arguments: "USER [EXCHANGE]", summary: "allow a user all keys again",
			about:  "Removes a user's topic permission for one exchange, or for all.",
			define: changeGrant(http.MethodDelete, "topic-permissions", "cleared the topic permissions"),
		},
		{
			name: "permission list-write", arguments: "[USER]", summary: "list the rights to write to single queues",
			about: "Lists the write rights of one user, or of all. Kafka's ACLs that allow Write on one name from every\n" +
				"host are such rights too.",
			define: func(fs *flag.FlagSet) apiAction {
				return listing(fs, ofUser("write-rights", "polylog"), []any{"USER", "VHOST", "QUEUE"}, func(w access.WriteRight) []any {
					return []any{word(w.User), word(w.Vhost), word(w.Queue)}
				})
			},
		},
		{
			name: "permission allow-write", arguments: "USER QUEUE", summary: "let a user write to one queue or topic",
			about: "Lets the user write to the queue or topic with this whole name, in every protocol. It need not exist\n" +
				"yet, and the right holds when a queue adopts the topic. The user needs no permission beside it,\n" +
				"except write on amq.topic for MQTT.",
			define: changeWriteRight(http.MethodPut, "allowed %s to write to %s in vhost %s"),
		},
		{
			name: "permission clear-write", arguments: "USER QUEUE", summary: "take the right to write to one queue away",
			about:  "Takes away what allow-write has given. The user's permission stays.",
			define: changeWriteRight(http.MethodDelete, "cleared the right of %s to write to %s in vhost %s"),
		},
	}
}

// ofUser returns the path of a list, which is that of one user if the command names one.
func ofUser(list string, below ...string) func(*apiRequest) string {
	return func(r *apiRequest) string {
		if r.arguments[0] == "" {
			return apiPath(append(below, list)...)
		}
		return apiPath(append(below, "users", r.arguments[0], list)...)
	}
}

// changeWriteRight returns a command on a user and a queue. The format takes both, and the vhost.
func changeWriteRight(method, done string) func(*flag.FlagSet) apiAction {
	return func(fs *flag.FlagSet) apiAction {
		vhost := fs.String("vhost", topic.DefaultNamespace, "the `VHOST`")
		return func(r *apiRequest) error {
			user, queue := r.arguments[0], r.arguments[1]
			if queue == "" {
				return errors.New("QUEUE is empty")
			}
			path := apiPath("polylog", "write-rights", *vhost, user, queue)
			return r.change(method, path, nil, fmt.Sprintf(done, word(user), word(queue), word(*vhost)))
		}
	}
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
