package metrics

import "github.com/polylog-broker/polylog/protocols/mqtt"

func ofMQTT(kind Kind, name, help string, read func(f *mqtt.Stats) int64) row {
	return row{Description{Name: name, Help: help, Kind: kind}, func(s *Snapshot, out func(float64, ...string)) {
		if s.MQTT != nil {
			out(float64(read(s.MQTT)))
		}
	}}
}

var mqttRows = []row{
	ofMQTT(Gauge, "polylog_mqtt_clients", "Connected clients.",
		func(f *mqtt.Stats) int64 { return f.Connected }),
	ofMQTT(Gauge, "polylog_mqtt_subscriptions", "Subscriptions of connected clients.",
		func(f *mqtt.Stats) int64 { return f.Subscriptions }),
	ofMQTT(Gauge, "polylog_mqtt_sessions", "Sessions of the whole cluster, online and offline; see mqtt.sessions_max.",
		func(f *mqtt.Stats) int64 { return f.Sessions }),
	ofMQTT(Gauge, "polylog_mqtt_retained_messages", "Retained messages of the whole cluster; see mqtt.retained_max.",
		func(f *mqtt.Stats) int64 { return f.Retained }),
	ofMQTT(Counter, "polylog_mqtt_connects_refused_total", "Clients refused at CONNECT.",
		func(f *mqtt.Stats) int64 { return f.Refused }),
	ofMQTT(Counter, "polylog_mqtt_protocol_errors_total", "Connections closed for a malformed packet or a protocol error.",
		func(f *mqtt.Stats) int64 { return f.Violations }),
	ofMQTT(Counter, "polylog_mqtt_keep_alives_missed_total", "Connections closed because the client was silent.",
		func(f *mqtt.Stats) int64 { return f.KeepAlivesMissed }),
	ofMQTT(Counter, "polylog_mqtt_received_bytes_total", "Bytes read.",
		func(f *mqtt.Stats) int64 { return f.BytesRead }),
	ofMQTT(Counter, "polylog_mqtt_sent_bytes_total", "Bytes written.",
		func(f *mqtt.Stats) int64 { return f.BytesWritten }),
	ofMQTT(Counter, "polylog_mqtt_published_total", "Messages stored, wills included.",
		func(f *mqtt.Stats) int64 { return f.Published }),
	ofMQTT(Counter, "polylog_mqtt_delivered_total", "Messages sent to subscribers, repetitions included.",
		func(f *mqtt.Stats) int64 { return f.Delivered }),
	ofMQTT(Counter, "polylog_mqtt_dropped_total", "Messages not sent: QoS 0 beyond mqtt.qos0_backlog, or over the client's maximum packet size.",
		func(f *mqtt.Stats) int64 { return f.Dropped }),
	ofMQTT(Counter, "polylog_mqtt_expired_total", "Messages not sent because they had expired.",
		func(f *mqtt.Stats) int64 { return f.Expired }),
	ofMQTT(Counter, "polylog_mqtt_sessions_overtaken_total", "Times that subscribers skipped records that had left the log or were beyond mqtt.backlog_*.",
		func(f *mqtt.Stats) int64 { return f.Overtaken }),
	ofMQTT(Counter, "polylog_mqtt_records_skipped_total", "Records that overtaken subscribers skipped, whether their filters matched them or not.",
		func(f *mqtt.Stats) int64 { return f.Skipped }),
	ofMQTT(Counter, "polylog_mqtt_records_read_total", "Records read from the log for subscribers.",
		func(f *mqtt.Stats) int64 { return f.RecordsRead }),
}
