package quota

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
)

// rules is a snapshot of the quotas, together with their current usage.
type rules struct {
	rates     map[Entity]Rates
	users     map[string][]Name // by their names in lower case
	unlimited limits            // shared by the meters that have no quota

	mu      sync.Mutex
	due     map[bucket]time.Duration // for each bucket, the time at which its usage is back within the rate
	sweepAt int                      // the size of due at which idle buckets are removed
}

// bucket identifies the connections that share a quota.
type bucket struct {
	kind   Kind
	entity [2]Match
	user   string
	client uint64 // a hash, because clients choose any number of long ids
}

type limits struct {
	rules   *rules
	rates   Rates
	buckets [kinds]bucket
	until   [kinds]atomic.Int64 // when the meter's pause ends, by Table.now
}

func newRules(all []Quota) *rules {
	if len(all) == 0 {
		return nil
	}
	r := &rules{rates: make(map[Entity]Rates, len(all)), users: map[string][]Name{}, due: map[bucket]time.Duration{}}
	r.unlimited.rules = r
	for _, q := range all {
		r.rates[q.Entity] = q.Rates
		if lower := strings.ToLower(q.User.Text); q.User.Match == Exact && !slices.Contains(r.users[lower], q.User) {
			r.users[lower] = append(r.users[lower], q.User)
		}
	}
	return r
}

// namesOf returns the aliases that have quotas. user may be nil.
func (r *rules) namesOf(user aliased) (own, foreign []Name) {
	if user == nil {
		return nil, nil
	}
	for _, alias := range user.Aliases() {
		for _, name := range r.users[strings.ToLower(alias)] {
			if user.HasName(name.Text) {
				own = append(own, name)
			} else {
				foreign = append(foreign, name)
			}
		}
	}
	return own, foreign
}

// limitsOf finds the quota of each kind, in Kafka's order: the user decides before the client id,
// and a name before the default.
func (r *rules) limitsOf(user string, aliases aliased, client *string) *limits {
	l, clients := &limits{rules: r}, []Name{{}}
	if client != nil {
		clients = []Name{{Exact, *client}, {Match: Default}, {}}
	}
	own, foreign := r.namesOf(aliases)
	for _, u := range slices.Concat([]Name{{Exact, user}}, own, []Name{{Match: Default}, {}}, foreign) {
		for _, c := range clients {
			for kind, rate := range r.rates[Entity{u, c}] {
				if rate == 0 || l.rates[kind] > 0 && (rate >= l.rates[kind] || !slices.Contains(foreign, u)) {
					continue
				}
				b := bucket{kind: Kind(kind), entity: [2]Match{u.Match, c.Match}}
				if u.Match != Absent {
					b.user = user
				}
				if c.Match != Absent {
					b.client = xxhash.Sum64String(*client)
				}
				l.rates[kind], l.buckets[kind] = rate, b
			}
		}
	}
	if l.rates == (Rates{}) {
		return &r.unlimited
	}
	return l
}

const (
	// burst is how much unused quota a bucket saves up.
	burst = time.Second
	// debtMax caps a pause so that it fits Kafka's throttle time field, however low the rate is.
	debtMax = 24 * time.Hour
)

// charge uses the given seconds of a bucket's rate, and returns the time at which they end.
func (r *rules) charge(b bucket, seconds float64, now time.Duration) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.due) >= r.sweepAt {
		maps.DeleteFunc(r.due, func(_ bucket, due time.Duration) bool { return due <= now-burst })
		r.sweepAt = 2*len(r.due) + 64
	}
	due, known := r.due[b]
	if !known || due < now-burst {
		due = now - burst
	}
	r.due[b] = min(due+time.Duration(min(seconds, debtMax.Seconds())*float64(time.Second)), now+debtMax)
	return r.due[b]
}
