package amqp

import (
	"fmt"
	"testing"

	client "github.com/rabbitmq/amqp091-go"
)

// fullQueue declares a queue with one message that dead-letters all further ones.
func (q timedQueue) fullQueue(name string, args client.Table) {
	q.t.Helper()
	args["x-max-length"], args["x-overflow"] = 1, "reject-publish-dlx"
	q.declareWith(name, args)
	q.check(q.Publish("", name, false, false, client.Publishing{Body: []byte("first")}))
}

func TestAFullQueuePassesADeadLetterOn(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, client.Table{"x-dead-letter-exchange": "amq.fanout"}, func(q timedQueue) {
		q.declareWith("audit", nil)
		q.declareWith("overflow", nil)
		q.fullQueue("spare", lettersTo("overflow", nil))
		q.fullQueue("work", lettersTo("spare", nil))
		q.check(q.QueueBind("work", "", "amq.fanout", false, nil))
		q.check(q.QueueBind("audit", "", "amq.fanout", false, nil))
		q.put("job", "")
		q.put("", "")
		q.check(q.expectGet("job", 1).Reject(false))
		q.check(q.expectGet("", 0).Reject(false))
		for _, d := range q.takeAll("overflow", "job", "") {
			expectDeaths(q.t, d, "spare", "maxlen", 1, "work", "maxlen", 1, "q", "rejected", 1)
		}
		q.takeAll("audit", "job", "")
		q.takeAll("work", "first")
		q.takeAll("spare", "first")
	})
}

func TestFullQueuesThatLeadToEachOtherPassALetterOnOnce(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, lettersTo("full0", nil), func(q timedQueue) {
		q.declareWith("audit", nil)
		q.check(q.QueueBind("audit", "", "amq.fanout", false, nil))
		var copies []string
		for i := range 12 {
			name := fmt.Sprint("full", i)
			q.fullQueue(name, client.Table{"x-dead-letter-exchange": "amq.fanout"})
			q.check(q.QueueBind(name, "", "amq.fanout", false, nil))
			copies = append(copies, "job")
		}
		q.put("job", "")
		q.check(q.expectGet("job", 0).Reject(false))
		q.takeAll("audit", copies...)
	})
}
