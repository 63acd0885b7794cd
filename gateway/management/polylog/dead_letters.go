package polylog

import (
	"cmp"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/stream"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// originsMax limits the distinct origins in one call, because any publisher can invent origins.
const originsMax = 1000

// Counted is the response of countDeadLetters. It covers only the messages that this call has
// scanned.
type Counted struct {
	Origins []*Origin `json:"origins"` // the largest first
	Others  int64     `json:"others"`  // ready messages that are not dead letters
	Scanned
}

// Origin counts the ready dead letters whose latest death was in one queue for one reason.
type Origin struct {
	Queue     string `json:"queue"`
	Reason    string `json:"reason"`
	Messages  int64  `json:"messages"`
	DeathsMax int64  `json:"deaths_max"`
	First     int64  `json:"first_ms"` // when the first dead letter arrived
	Last      int64  `json:"last_ms"`
	Waited    bool   `json:"waited,omitempty"` // the origin is a delay queue, so nothing has failed
}

func countDeadLetters(p *httpcall.Parameters) topicAction {
	s := readScan(p)
	s.state = queue.StateReady
	return func(c *call, t *topic.Topic) (any, error) {
		b, err := c.browse(t)
		if err != nil {
			return nil, err
		}
		var answer Counted
		origins := map[[2]string]*Origin{}
		answer.Scanned, err = s.each(b, func(m *stream.Message) bool {
			death := deathOf(&b.converter, b.topic, m)
			if death == nil {
				answer.Others++
				return true
			}
			key := [2]string{death.Queue, death.Reason}
			if origins[key] == nil {
				origins[key] = &Origin{Queue: death.Queue, Reason: death.Reason, First: m.Timestamp, Waited: c.Queues.HasOnlyWaited(t, death)}
			}
			o := origins[key]
			o.Messages, o.DeathsMax = o.Messages+1, max(o.DeathsMax, death.Count)
			o.First, o.Last = min(o.First, m.Timestamp), max(o.Last, m.Timestamp)
			return len(origins) < originsMax
		})
		answer.Origins = slices.AppendSeq([]*Origin{}, maps.Values(origins))
		slices.SortFunc(answer.Origins, func(a, b *Origin) int {
			return cmp.Or(cmp.Compare(b.Messages, a.Messages), cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Reason, b.Reason))
		})
		return answer, err
	}
}

type LetterQueues struct {
	Queues []LetterQueue `json:"queues"`
	Done   bool          `json:"done"`
	Next   string        `json:"next"` // the value of the parameter "next" for the following call
}

type LetterQueue struct {
	Name  string `json:"name"`
	Ready int64  `json:"ready"` // all ready messages, including those that are not dead letters
}

// findDeadLetters finds the queues that hold dead letters, by checking both ends of each queue that
// the caller may read. Nothing else identifies a dead-letter queue, because any queue may be bound
// to a dead-letter exchange.
func findDeadLetters(p *httpcall.Parameters) action {
	bound, after := readBound(p), p.Text("next")
	return func(c *call) (any, error) {
		all, err := c.topics(false)
		if err != nil {
			return nil, err
		}
		slices.SortFunc(all, func(a, b *topic.Topic) int { return cmp.Compare(a.Name, b.Name) })
		answer := LetterQueues{Queues: []LetterQueue{}, Done: true}
		for i, t := range all {
			if t.Name <= after || c.Records(t) == 0 || !c.Principal.May(access.Read, access.Topic(t)) {
				continue
			}
			ready, bytes, err := c.readyIfDeadLetters(t)
			if err != nil && !errtype.Is[*logstore.UnknownShardError](err) && !errtype.Is[*queue.GoneError](err) {
				return nil, err
			}
			if ready > 0 {
				answer.Queues = append(answer.Queues, LetterQueue{t.Name, ready})
			}
			answer.Next = t.Name
			if !bound.spend(bytes) {
				answer.Done = i == len(all)-1
				break
			}
		}
		return answer, nil
	}
}

// waitedMax limits how many delayed jobs are skipped at each end of a queue in the search for a
// dead letter.
const waitedMax = 100

// readyIfDeadLetters counts the ready messages of a queue whose oldest or newest record is a dead
// letter. It skips the jobs that have only passed through a delay queue.
func (c *call) readyIfDeadLetters(t *topic.Topic) (ready int64, bytesRead int, err error) {
	var converter message.Converter
	hasDeadLetters := false
	for _, backward := range []bool{true, false} {
		waited, passed := 0, 0
		s := stream.Search{
			Store: c.Store, Topic: t, Backward: backward,
			Passed: func(int) bool {
				passed++
				return !hasDeadLetters && passed <= min(waited, waitedMax) && bytesRead < shownBytesMax
			},
			Match: func(m *stream.Message) bool {
				if death := deathOf(&converter, t, m); c.Queues.HasOnlyWaited(t, death) {
					waited++
				} else if death != nil {
					hasDeadLetters = true
				}
				bytesRead += len(m.Record.Value)
				return false
			},
		}
		if s.Left, err = stream.Readable(c.Store, t); err == nil {
			err = s.Run(c.Ctx)
		}
		if err != nil {
			return 0, bytesRead, err
		}
		if hasDeadLetters {
			d, err := c.Describe(t)
			return d.Ready, bytesRead, err
		}
	}
	return 0, bytesRead, nil
}
