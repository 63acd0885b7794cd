package plan

import (
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// addNotes explains each term of a vhost's plan once.
func (p *planner) addNotes() {
	has := map[string]bool{}
	for _, s := range p.out.Queues {
		has[s.Stays] = true
		has["switch"] = has["switch"] || len(s.Switch) > 0
		has["plain"] = has["plain"] || len(s.Switch) > 0 && s.Topics[0] == topic.KafkaName(s.Name)
		has["event topics"] = has["event topics"] || len(s.Switch) > 0 && s.Topics[0] != topic.KafkaName(s.Name)
		has["dead-letter queue"] = has["dead-letter queue"] || s.DeadLetters && !s.Done
		has["share"] = has["share"] || s.Share != nil && !s.Done
		for _, code := range s.Loses {
			has[code] = true
		}
	}
	hasEntry := slices.ContainsFunc(p.out.Setup, func(c Command) bool { return slices.Contains(c, entryRetention) })
	kept := slices.ContainsFunc(p.out.Producers, func(to Producer) bool { return strings.HasPrefix(to.Topic, "to.") })
	for _, n := range []struct {
		applies bool
		text    string
	}{
		{p.Partial, "You cannot see everything in this vhost, so groups read their queues, and nothing is deleted. An administrator gets the full plan."},
		{p.FromFile, "A file can lack the bindings that applications declare at run time. Import it, start the applications, and plan again without the file."},
		{p.Users == nil && !p.Partial && has["switch"], "Permissions are not planned, because only administrators can see them."},
		{has["plain"] && p.mayBeAddressed(), "Groups read their queues, because any queue may get messages through the default exchange."},
		{has["share"], shareClients},
		{has["share"] && has["switch"], "A share group needs its queue. After a switch to a consumer group instead, plan again for the finishing steps."},
		{has["switch"], "Run a move while the AMQP consumers are running, and then start the group. Stop the group before a rollback."},
		{has["order"], "Kafka orders records only within one partition of one topic. A queue with a single active consumer keeps its order where it can."},
		{has["parallelism"], "In a consumer group, one member reads each partition, and one routing key uses one partition. For more workers, add partitions with " +
			"'polylog topic set', and set record.key to json:FIELD or header:NAME (ordered per key), or to none (unordered)."},
		{has["priorities"], "Drain a queue with priorities before its move. It cannot gain partitions."},
		{has["dead-letters"], "Pending retries reach the group when they are due."},
		{has["delay"] && p.FromFile, "A queue with a dead-letter exchange and a TTL below five minutes is assumed to be a delay queue. " +
			"If it has consumers, let their group read the queue itself."},
		{has["dead-letters"], "Do not switch a queue that only delays messages, because a consumer group's messages never expire."},
		{has["delay"] && !p.FromFile, "A queue with a TTL, a dead-letter exchange and no consumer counts as a delay queue. " +
			"If its consumers are only stopped, start them and plan again."},
		{has["link"], "A shovel or federation link cannot become a consumer group. Delete the link, and plan again, to switch its queue."},
		{has["dead-letter queue"], "A dead-letter queue gets only rejected messages. Switch it only if a service consumes it."},
		{has["stream"], "Kafka consumers can read a stream by its name, without a switch."},
		{has["plain"], "A queue that its group reads directly keeps consumed records until their retention ends, so allow for the disk space."},
		{hasEntry, "An entry topic (to.EXCHANGE) stores a second copy of its records. Its short retention loses no queued message."},
		{kept, "An exchange stays as long as it routes Kafka records. Send the headers that it matches or hashes as strings."},
		{p.pairs > 0, "To keep a key's order on event topics with several partitions, give librdkafka producers partitioner=murmur2_random."},
		{has["switch"], "If AMQP consumers need a content type, send a content-type header, or set content.type on the producer's topic."},
		{has["event topics"] && p.FromFile, "A file omits publishes to a bound queue through the default exchange. Let the group of such a queue read the queue itself."},
		{has["event topics"] && !p.FromFile, "The plan knows only recent publishes. If a bound queue rarely gets messages through the default exchange, " +
			"let its group read the queue itself."},
		{slices.ContainsFunc(p.out.Publishers, func(from Publisher) bool { return from.Wildcards != nil }),
			"A wildcard binding can also match keys that nobody has published lately."},
	} {
		if n.applies {
			p.out.Notes = append(p.out.Notes, n.text)
		}
	}
}
