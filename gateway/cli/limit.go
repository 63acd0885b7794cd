package cli

import (
	"flag"
	"net/http"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

func limitCommand() Command {
	return apiGroup("limit", "manage vhost and user limits", "administrator", func() []apiCall {
		return []apiCall{
			{name: "limit list", summary: "list limits", about: "Lists the limits of a vhost, or of the user given with -of-user.", define: listLimits},
			{
				name: "limit set", arguments: "LIMIT NUMBER", summary: "set a limit", define: setLimit,
				about: "Vhost limits are max-connections, max-queues, max-storage-bytes (a size such as 10GiB), max-topics,\n" +
					"max-partitions, max-groups, max-producers and max-mqtt-sessions.\n" +
					"User limits are max-connections and max-channels.\n" +
					"Limits are cluster-wide, and never close or delete anything that exists.",
			},
			{name: "limit clear", arguments: "LIMIT", summary: "remove a limit", about: "Removes a limit from a vhost or user.", define: clearLimit},
		}
	})
}

// limitPath adds the flags that name a vhost or user, and returns a function that builds the API
// path of its limits.
func limitPath(fs *flag.FlagSet) func(name ...string) string {
	vhost, user := vhostFlag(fs), fs.String("of-user", "", "select the limits of this `USER`, which apply across all vhosts")
	return func(name ...string) string {
		if *user != "" {
			return apiPath(append([]string{"user-limits", *user}, name...)...)
		}
		return apiPath(append([]string{"vhost-limits", *vhost}, name...)...)
	}
}

func listLimits(fs *flag.FlagSet) apiAction {
	type limits struct {
		Vhost string           `json:"vhost,omitempty"`
		User  string           `json:"user,omitempty"`
		Value map[string]int64 `json:"value"`
	}
	path := limitPath(fs)
	names, heading := append([]string{"max-connections", "max-queues", "max-channels"}, vhostquota.LimitNames()...), []any{"OF"}
	for _, name := range names {
		heading = append(heading, strings.ToUpper(strings.TrimPrefix(name, "max-")))
	}
	return listing(fs, func(*apiRequest) string { return path() }, heading, func(l limits) []any {
		row := []any{word(l.Vhost + l.User)}
		for _, name := range names {
			cell := "-"
			if most, isSet := l.Value[name]; isSet && most >= 0 {
				cell = inUnitOf(name, most)
			}
			row = append(row, cell)
		}
		return row
	})
}

func inUnitOf(limit string, n int64) string {
	if limit == vhostquota.Bytes.LimitName() {
		return inBytes(n)
	}
	return strconv.FormatInt(n, 10)
}

func setLimit(fs *flag.FlagSet) apiAction {
	path := limitPath(fs)
	return func(r *apiRequest) error {
		value := r.arguments[1]
		if r.arguments[0] == vhostquota.Bytes.LimitName() && !strings.HasPrefix(value, "-") {
			bytes, err := config.ParseSize(value)
			if err != nil {
				return err
			}
			value = strconv.FormatInt(bytes, 10)
		}
		return r.change(http.MethodPut, path(r.arguments[0]), map[string]string{"value": value}, "set the limit "+word(r.arguments[0]))
	}
}

func clearLimit(fs *flag.FlagSet) apiAction {
	path := limitPath(fs)
	return func(r *apiRequest) error {
		return r.change(http.MethodDelete, path(r.arguments[0]), nil, "cleared the limit "+word(r.arguments[0]))
	}
}
