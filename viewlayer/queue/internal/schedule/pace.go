package schedule

import (
	"math"
	"time"
)

const (
	// PreclaimFor is the longest time between the claim of a message and its delivery.
	PreclaimFor = 250 * time.Millisecond
	// PreclaimMax and PreclaimBytes bound the buffered messages of a consumer, and one take.
	PreclaimMax   = 4 * TakeMax
	PreclaimBytes = 4 << 20
	// TrustedFrom is how many messages a consumer must acknowledge at a high rate before it gets
	// preclaims. Filling a large prefetch is fast too, and says nothing about the consumer.
	TrustedFrom = 16
	// horizon is how far ahead messages are preclaimed for a fast consumer. Pace extends it if round
	// trips are slow.
	horizon = 50 * time.Millisecond
	// fastFrom is how many messages a consumer must get within the horizon to count as fast.
	fastFrom = 2
)

// Pace estimates how many messages a consumer uses up within the horizon.
type Pace struct {
	recent   float64 // exponentially decaying count of deliveries
	recentAt time.Time
	granted  time.Time     // when the current take was granted
	trip     time.Duration // round-trip time of the last take
	size     int           // mean message size of the last take
	acked    int64         // messages acknowledged since the consumer was last slow
	cooldown time.Time     // nothing is preclaimed before this time
}

func (p *Pace) at(now time.Time) float64 {
	within := min(max(horizon, 4*p.trip), PreclaimFor/2)
	return p.recent * math.Exp(-max(now.Sub(p.recentAt), 0).Seconds()/within.Seconds())
}

func (p *Pace) NoteGrant(now time.Time) { p.granted = now }

// NoteTake records the end of a take, its mean message size, and the acks since the last take.
func (p *Pace) NoteTake(now time.Time, size int, acks int64) {
	p.trip, p.size, p.acked = now.Sub(p.granted), size, p.acked+acks
	if p.at(now) < fastFrom {
		p.acked = 0
	}
}

// NoteDelivered records that the consumer has received n messages.
func (p *Pace) NoteDelivered(now time.Time, n int) { p.recent, p.recentAt = p.at(now)+float64(n), now }

// Distrust stops preclaims until the consumer has acknowledged another TrustedFrom messages.
func (p *Pace) Distrust() { p.acked = 0 }

// CoolDown stops new preclaims until a time.
func (p *Pace) CoolDown(until time.Time) { p.cooldown = until }

// Limit returns the maximum message count for a preclaim buffer that now holds the given bytes.
func (p *Pace) Limit(now time.Time, bytes int) int {
	if now.Before(p.cooldown) || bytes >= PreclaimBytes {
		return 0
	}
	return min(PreclaimMax, PreclaimBytes/max(p.size, 1))
}

// Shortfall returns how many messages to preclaim, given the count and size of the buffered ones.
// It returns 0 until the buffer is half empty, to keep the number of claims low.
func (p *Pace) Shortfall(now time.Time, count, bytes int) int {
	if p.acked < TrustedFrom {
		return 0
	}
	target := min(int(p.at(now)), p.Limit(now, bytes))
	if count > target/2 {
		return 0
	}
	return target - count
}
