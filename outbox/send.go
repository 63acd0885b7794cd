package outbox

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Sender hands messages to a broker. Packages outboxamqp and outboxkafka have one each.
type Sender interface {
	// Send returns one result for each message: nil if the broker has confirmed the message, an
	// error that wraps ErrRefused if the broker has refused it, and any other error for an outage.
	// No two of the messages have the same key, so they may be sent in any order. Send must return
	// soon after ctx ends.
	Send(ctx context.Context, messages []Message) []error
}

// ErrRefused marks an error that is about one message and not about an outage. From a Sender, such
// an error counts towards giving the message up. From the work of [Inbox.Handle], it ends the
// retries.
var ErrRefused = errors.New("refused")

// batchTime ends a batch that needs many round trips to the broker because it has few keys. It
// bounds what a crash repeats, and lets the relay renew its lease.
const batchTime = 250 * time.Millisecond

// send sends a batch and notes the broker's answers in its items. It returns an error for an
// outage.
//
// Each key has at most one message in flight. Otherwise the broker could refuse a message and
// accept the next message of its key.
func (r *relay[Tx]) send(ctx context.Context, batch []*item) error {
	var retried []*item
	var waves [][]*item // waves[n] has the nth message of each key
	depth := map[string]int{}
	for _, it := range batch {
		switch {
		case it.toHold, it.toGiveUp:
		case it.attempts > 0:
			retried = append(retried, it)
		default:
			n := depth[it.Key]
			if it.Key != "" {
				depth[it.Key]++
			}
			if n == len(waves) {
				waves = append(waves, nil)
			}
			waves[n] = append(waves[n], it)
		}
	}

	// Retries travel apart, because a refusal can make the broker drop the confirms of others.
	stopped := map[string]bool{}
	outage := r.sendWave(ctx, retried, stopped)
	began := time.Now()
	for i, wave := range waves {
		if i > 0 && (outage != nil || time.Since(began) > batchTime) {
			break
		}
		if err := r.sendWave(ctx, wave, stopped); err != nil {
			outage = err
		}
	}
	return outage
}

// sendWave sends the items whose keys are not stopped, and stops the keys of unconfirmed items.
func (r *relay[Tx]) sendWave(ctx context.Context, wave []*item, stopped map[string]bool) (outage error) {
	note := func(it *item, err error) {
		switch {
		case err == nil:
			it.answered = true
			r.sent.Add(1)
			return
		case errors.Is(err, ErrRefused):
			it.answered, it.refusal = true, err
			it.attempts++
			r.refused.Add(1)
		default:
			outage = fmt.Errorf("sending: %w", err)
		}
		if it.Key != "" {
			stopped[it.Key] = true
		}
	}
	items, messages := make([]*item, 0, len(wave)), make([]Message, 0, len(wave))
	for _, it := range wave {
		if stopped[it.Key] {
			continue
		}
		var err error
		it.Body = storedBody(it.Body, it.size)
		if it.Headers, err = decodeHeaders(it.headers); err != nil {
			note(it, fmt.Errorf("%w: the stored headers are damaged: %w", ErrRefused, err))
			continue
		}
		items, messages = append(items, it), append(messages, it.Message)
	}
	if len(items) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.opts.SendTimeout)
	defer cancel()
	results := r.sender.Send(ctx, messages)
	if len(results) != len(items) {
		return fmt.Errorf("the sender returned %d results for %d messages", len(results), len(items))
	}
	for i, it := range items {
		note(it, results[i])
	}
	return outage
}
