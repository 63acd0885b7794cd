package stats

import (
	"strconv"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

type channel struct {
	stream.Channel
	conn *connection
	name string
}

func (st *Stats) selectChannels(f ClientFilter) (found []channel) {
	for _, conn := range st.selectClients(f) {
		if conn.Channels == nil {
			continue
		}
		for _, ch := range conn.Channels() {
			if f.Channel == 0 || f.Channel == ch.Number {
				found = append(found, channel{ch, &conn, conn.name + " (" + strconv.Itoa(ch.Number) + ")"})
			}
		}
	}
	return found
}

func (st *Stats) channelsHere(f ClientFilter) api.Indexed {
	all := st.selectChannels(f)
	l := api.Indexed{
		Count: len(all), Name: func(i int) (string, string) { return all[i].conn.Vhost, all[i].name },
		Describe: func(i int) (object, error) { return all[i].describe(f.Channel != 0), nil }, Aliases: []string{"user"},
	}
	l.Quick = map[string]func(int) any{
		"user":                    func(i int) any { return all[i].conn.User },
		"consumer_count":          func(i int) any { return len(all[i].Consumers) },
		"messages_unacknowledged": func(i int) any { return all[i].Unacknowledged },
	}
	return l
}

func (ch *channel) describe(withConsumers bool) object {
	conn := ch.conn
	o := object{
		"name": ch.name, "number": ch.Number, "node": conn.node, "vhost": conn.Vhost, "user": conn.User, "state": "running",
		"confirm": ch.Confirm, "transactional": ch.Transactional, "consumer_count": len(ch.Consumers),
		"prefetch_count": ch.Prefetch, "global_prefetch_count": ch.GlobalPrefetch,
		"messages_unacknowledged": ch.Unacknowledged, "messages_unconfirmed": ch.Unconfirmed,
		"connection_details": conn.withPeer(object{"name": conn.name}),
	}
	if ch.Links != nil {
		o["links"] = describeLinks(ch.Links)
	}
	if withConsumers {
		consumers := []object{}
		for i := range ch.Consumers {
			consumers = append(consumers, ch.describeConsumer(&ch.Consumers[i]))
		}
		o["consumer_details"] = consumers
	}
	return o
}

// describeLinks describes the links of an AMQP 1.0 session. The role is the client's.
func describeLinks(links []stream.Link) []object {
	all := make([]object, len(links))
	for i, l := range links {
		all[i] = object{"name": l.Name, "role": "sender", "address": l.Address, "credit": l.Credit, "delivery_count": l.DeliveryCount}
		if l.Receives {
			all[i]["role"] = "receiver"
		}
	}
	return all
}

// consumersHere lists the consumers of every queue that the caller may see, of any user.
func (st *Stats) consumersHere(f ClientFilter) api.Indexed {
	caller, principals := f.Caller, map[string]*access.Principal{}
	maySee := func(vhost, queue string) bool {
		if principals[vhost] == nil {
			principals[vhost] = st.Table.Principal(*caller, vhost, "")
		}
		p := principals[vhost]
		return p.Err() == nil && p.May(access.Describe, access.FindQueue(st.Topics, vhost, queue))
	}
	f.Caller = nil
	var l api.List
	for _, ch := range st.selectChannels(f) {
		for i := range ch.Consumers {
			of, vhost := &ch.Consumers[i], ch.conn.Vhost
			if (f.Queue == "" || f.Queue == of.Queue) && (caller == nil || maySee(vhost, of.Queue)) {
				// A consumer has no name of its own, so this one is used for sorting and searching.
				l = append(l, api.Item{Vhost: vhost, Name: of.Queue + " " + of.Tag + " " + ch.name, Describe: func() (object, error) { return ch.describeConsumer(of), nil }})
			}
		}
	}
	return l.Indexed()
}

func (ch *channel) describeConsumer(of *stream.Consumer) object {
	conn, status := ch.conn, "up"
	if of.SingleActive {
		status = "single_active"
	} else if of.Waiting {
		status = "waiting"
	}
	return object{
		"consumer_tag": of.Tag, "queue": object{"name": of.Queue, "vhost": conn.Vhost}, "active": !of.Waiting, "activity_status": status,
		"exclusive": of.Exclusive, "ack_required": !of.NoAck, "prefetch_count": of.Prefetch, "messages_unacknowledged": of.Unacknowledged,
		"consumer_timeout": of.Timeout.Milliseconds(), "arguments": describeStoredTable(of.Arguments),
		"channel_details": conn.withPeer(object{
			"name": ch.name, "number": ch.Number, "connection_name": conn.name, "node": conn.node, "user": conn.User,
		}),
	}
}
