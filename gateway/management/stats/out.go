package stats

import "github.com/polylog-broker/polylog/viewlayer/topic"

// outRates holds a topic's delivery rates to the clients of each protocol, in messages per second.
type outRates struct {
	amqp, kafka, mqtt float64
	share             float64 // the part of the Kafka rate that a queue's own share group consumes
}

func outRatesOf(rates []float64) outRates {
	o := outRates{kafka: entry(rates, StatCounts+int(topic.Fetched)), mqtt: entry(rates, statSentByMQTT)}
	o.share = entry(rates, statTakenByShare)
	for _, e := range []topic.Event{topic.Delivered, topic.DeliveredNoAck, topic.Got, topic.GotNoAck} {
		o.amqp += entry(rates, StatCounts+int(e))
	}
	return o
}

// of returns the rate that lists, views and plots call Out. For a queue, that is the rate at which
// its workers consume. Including its other readers would make a queue seem to drain although its
// workers have stopped.
func (o outRates) of(t *topic.Topic) float64 {
	if t.HasBacklog() {
		return o.amqp + o.share
	}
	return o.amqp + o.kafka + o.mqtt
}

// WithOutRates puts a topic's Out, and the rate of each protocol, into an object.
func WithOutRates(o object, t *topic.Topic, r reading) object {
	out := outRatesOf(r.Rates)
	o["out_rate"] = RoundRate(out.of(t))
	o["amqp_out_rate"], o["kafka_out_rate"], o["mqtt_out_rate"] = RoundRate(out.amqp), RoundRate(out.kafka), RoundRate(out.mqtt)
	return o
}
