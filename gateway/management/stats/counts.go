package stats

import (
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Each node counts the deliveries of queues and the publishes to exchanges for its own clients. The
// node that serves a request fetches the counts of the objects that it describes
// (docs/internals/gateway.md).

// readingsQuestion asks a node for its readings of queues, or of exchanges.
type readingsQuestion struct {
	Exchanges bool
	Places    []Place // nil means all objects for which the node has counts
	Vhosts    bool    // request the totals of each vhost instead of single queues
}

// placedReading is one object's reading in a response.
type placedReading struct {
	Place   Place
	Reading reading
}

// FetchReadings asks the other nodes for their readings of the rows, once per call.
func (c *Reader) FetchReadings(exchanges bool, rows []api.Row) {
	if c.Stats.Cluster.Others == nil || c.elsewhere != nil || len(rows) == 0 {
		return
	}
	q := readingsQuestion{Exchanges: exchanges}
	if len(rows) <= api.PageSizeMax {
		for _, r := range rows {
			q.Places = append(q.Places, Place{r.Vhost, r.Name})
		}
	}
	c.askForReadings(q)
}

func (c *Reader) askForReadings(q readingsQuestion) {
	c.elsewhere = map[Place][]reading{}
	reports := c.Stats.askOthers(c.Ctx, Question{Readings: &q})()
	c.restarted = LatestStart(reports)
	for _, r := range reports {
		for _, found := range r.Readings {
			c.elsewhere[found.Place] = append(c.elsewhere[found.Place], found.Reading)
		}
	}
}

func (st *Stats) answerReadings(q *readingsQuestion) (all []placedReading) {
	if q.Vhosts {
		if sampled := st.samples.totals.Load(); sampled != nil {
			for vhost, r := range sampled.stats {
				all = append(all, placedReading{Place{Vhost: vhost}, *r})
			}
		}
		return all
	}
	if q.Exchanges {
		st.Router.Refresh() // the exchange may have been redeclared on another node
		places := q.Places
		if places == nil {
			for _, c := range st.ExchangeCounts() {
				places = append(places, Place{c.Namespace, c.Name})
			}
		}
		for _, p := range places {
			all = append(all, placedReading{p, st.exchangeReading(p)})
		}
		return all
	}
	var topics []*topic.Topic
	if q.Places == nil {
		topics, _ = st.Topics.All() // the requesting node has the same log, and reports its errors
	}
	for _, p := range q.Places {
		if t, err := st.Topics.Find(p.Vhost, p.Name); err == nil {
			topics = append(topics, t)
		}
	}
	for _, t := range topics {
		if mqtt, _ := t.OtherCounts(); mqtt > 0 || t.Counts() != (topic.Counts{}) {
			r := reading{Values: queueStatistics(nil, t, queue.Depth{}), Rates: st.samples.queues.rates(t.ID)}
			all = append(all, placedReading{Place{t.Namespace, t.Name}, r})
		}
	}
	return all
}

func (st *Stats) exchangeReading(p Place) reading {
	c := st.Router.CountOf(p.Vhost, p.Name)
	return reading{Values: []int64{c.In, c.Out}, Rates: st.samples.exchanges.rates(p)}
}

// ExchangeStats returns the message_stats of an exchange.
func (c *Reader) ExchangeStats(p Place) object {
	r := c.Stats.exchangeReading(p)
	for _, other := range c.elsewhere[p] {
		r.add(other, 0)
	}
	// A count decreases when its exchange is deleted and redeclared.
	return WithRate(WithRate(object{}, "publish_in", r.value(0), max(r.Rate(0), 0)), "publish_out", r.value(1), max(r.Rate(1), 0))
}

// QueueReading returns a queue's statistics, summed over all nodes.
func (c *Reader) QueueReading(t *topic.Topic, d queue.Depth) reading {
	r := c.Stats.samples.queues.read(t.ID, queueStatistics(nil, t, d), c.Now())
	for _, other := range c.elsewhere[Place{t.Namespace, t.Name}] {
		r.add(other, StatCounts)
	}
	return r
}

// ReadingSince returns since when all nodes have been counting for QueueReading, in Unix ms.
func (c *Reader) ReadingSince(t *topic.Topic) int64 { return max(c.CountedSince(t), c.restarted) }

// LatestStart returns since when all responding nodes have been counting, in Unix ms.
func LatestStart(reports []Report) (millis int64) {
	for _, r := range reports {
		millis = max(millis, r.Started)
	}
	return millis
}

// VhostReading returns the sums of a vhost's queues on all nodes, as of each node's last sample.
func (c *Reader) VhostReading(vhost string) reading {
	if c.Stats.Cluster.Others != nil && c.elsewhere == nil {
		c.askForReadings(readingsQuestion{Vhosts: true, Places: []Place{}})
	}
	r := noStats()
	if sampled := c.Stats.samples.totals.Load(); sampled != nil && sampled.stats[vhost] != nil {
		r.add(*sampled.stats[vhost], 0)
	}
	for _, other := range c.elsewhere[Place{Vhost: vhost}] {
		r.add(other, StatCounts)
	}
	return *r
}

var EventNames = [topic.Events]string{
	topic.Delivered: "deliver", topic.DeliveredNoAck: "deliver_no_ack", topic.Got: "get", topic.GotNoAck: "get_no_ack",
	topic.GotNothing: "get_empty", topic.Acknowledged: "ack", topic.Redelivered: "redeliver", topic.Fetched: "fetch",
}

// QueueStats returns the message_stats of a queue.
func QueueStats(r reading) object {
	o := WithRate(object{}, "publish", r.value(StatAppended)+r.value(statUnstored), r.Rate(StatAppended)+r.Rate(statUnstored))
	var out int64
	var outRate float64
	for e, name := range EventNames {
		i := StatCounts + e
		WithRate(o, name, r.value(i), r.Rate(i))
		if topic.Event(e) <= topic.GotNoAck {
			out, outRate = out+r.value(i), outRate+r.Rate(i)
		}
	}
	return WithRate(o, "deliver_get", out, outRate)
}

// AppendRate returns the records per second that were appended to a topic, as of the last sample.
func (st *Stats) AppendRate(t *topic.Topic) float64 {
	return entry(st.samples.queues.rates(t.ID), StatAppended)
}
