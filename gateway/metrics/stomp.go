package metrics

import "github.com/polylog-broker/polylog/protocols/stomp"

func ofSTOMP(kind Kind, name, help string, read func(*stomp.Stats) int64) row {
	return row{Description{Name: "polylog_stomp_" + name, Help: help, Kind: kind}, func(s *Snapshot, out func(float64, ...string)) {
		if s.STOMP != nil {
			out(float64(read(s.STOMP)))
		}
	}}
}

// withSTOMP adds STOMP to a row with RabbitMQ's "protocol" label.
func withSTOMP(r row, read func(*stomp.Stats) int64) row {
	others := r.read
	r.read = func(s *Snapshot, out func(float64, ...string)) {
		others(s, out)
		if s.STOMP != nil {
			out(float64(read(s.STOMP)), "stomp")
		}
	}
	return r
}

func stompPublished(f *stomp.Stats) int64     { return f.Published }
func stompSubscriptions(f *stomp.Stats) int64 { return f.Subscriptions }
func stompConfirmed(f *stomp.Stats) int64     { return f.Confirmed }
func stompAcknowledged(f *stomp.Stats) int64  { return f.Acknowledged }
func stompUnroutable(f *stomp.Stats) int64    { return f.Unroutable }

var stompRows = []row{
	ofSTOMP(Gauge, "clients", "Connected clients.", func(f *stomp.Stats) int64 { return f.Connections }),
	ofSTOMP(Gauge, "subscriptions", "Subscriptions, with those to temporary reply queues.", stompSubscriptions),
	ofSTOMP(Gauge, "feed_subscriptions", "Subscriptions that share a stream, and have no queue of their own.",
		func(f *stomp.Stats) int64 { return f.FeedSubscriptions }),
	ofSTOMP(Counter, "logins_refused_total", "Clients refused for their login, their vhost or a limit.", func(f *stomp.Stats) int64 { return f.LoginsRefused }),
	ofSTOMP(Counter, "errors_total", "ERROR frames, except those of a shutdown or of an operator's close.", func(f *stomp.Stats) int64 { return f.Errors }),
	ofSTOMP(Counter, "heartbeats_missed_total", "Connections closed because the client was silent.", func(f *stomp.Stats) int64 { return f.HeartbeatsMissed }),
	ofSTOMP(Counter, "slow_clients_total", "Connections closed because the client took nothing for amqp.write_timeout.",
		func(f *stomp.Stats) int64 { return f.SlowClients }),
	ofSTOMP(Counter, "received_bytes_total", "Bytes read.", func(f *stomp.Stats) int64 { return f.BytesRead }),
	ofSTOMP(Counter, "sent_bytes_total", "Bytes written.", func(f *stomp.Stats) int64 { return f.BytesWritten }),
	ofSTOMP(Counter, "published_total", "Messages taken from senders.", stompPublished),
	ofSTOMP(Counter, "delivered_total", "Messages sent to subscribers.", func(f *stomp.Stats) int64 { return f.Delivered }),
	ofSTOMP(Counter, "acknowledged_total", "Messages acknowledged.", stompAcknowledged),
	ofSTOMP(Counter, "requeued_total", "Messages given back by NACK.", func(f *stomp.Stats) int64 { return f.Requeued }),
	ofSTOMP(Counter, "rejected_total", "Messages rejected by NACK with requeue:false.", func(f *stomp.Stats) int64 { return f.Rejected }),
}
