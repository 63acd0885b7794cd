package definitions

import (
	"errors"
	"fmt"
	"strings"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// leavers maps each value of the parameter "leave" to the errors for which an entry is skipped. A
// hand-written file may be invalid, and must then change nothing. A file that a running broker has
// just exported is valid, so any error means that this broker behaves differently.
var leavers = map[string]func(error) bool{
	"": nil,
	"unserved": func(err error) bool {
		return httpcall.IsAny(err, new(*exchange.TypeError), new(*topic.NameError), new(*queue.InternalError))
	},
	"any": func(error) bool { return true },
}

// leave skips an entry that cannot be imported, and reports whether it did. It never skips a user,
// vhost or permission, because the remaining ones could then allow too much.
func (im *importing) leave(section string, f *api.Fields, why error) bool {
	unknown, _ := errors.AsType[*exchange.TypeError](why)
	isOfPlugin := unknown != nil && strings.HasPrefix(string(unknown.Type), "x-") // RabbitMQ can import it
	if !isOfPlugin && (im.leaves == nil || !im.leaves(why)) {
		return false
	}
	key, left := named{im.vhostOf(f), f.Text("name")}, importapi.Left{Reason: why.Error()}
	switch section {
	case "exchanges":
		im.leftExchanges[key] = true
		left.Object = importapi.Object("exchange", key.name, key.vhost)
		left.Reason += "; its bindings are left too"
	case "queues":
		im.queues[key] = false
		left.Object = importapi.Object("queue", key.name, key.vhost)
	case "policies":
		left.Object = importapi.Object("policy", key.name, key.vhost)
	case "bindings":
		kind := fmt.Sprintf("binding with the key '%.255s' from '%.255s' to", f.Text("routing_key"), f.Text("source"))
		left.Object = importapi.Object(kind, f.Text("destination"), key.vhost)
	default:
		return false
	}
	im.left = append(im.left, left)
	return true
}
