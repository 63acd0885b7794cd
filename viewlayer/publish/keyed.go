package publish

import (
	"cmp"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A message's record depends on the topic's record.key and header.profile. The message is therefore
// converted once for each variant of these settings. If one record does not fit, all are removed.

// variant holds the topic settings that affect how a message is converted to a record.
type variant struct {
	keySource string
	profile   message.Profile
}

func variantOf(t *topic.Topic) variant { return variant{t.KeySource(), t.HeaderProfile()} }

func compareVariants(a, b *topic.Topic) int {
	return cmp.Or(strings.Compare(a.KeySource(), b.KeySource()), cmp.Compare(a.HeaderProfile(), b.HeaderProfile()))
}

type keyed struct {
	active bool
	seen   []variant
	topics []*topic.Topic   // sorted by their variant
	shards []logstore.Shard // parallel to topics
	key    []byte
	undo   []builderMark
}

// builderMark is the position to which a batch is rewound if adding a message fails.
type builderMark struct {
	builder *record.Builder
	mark    record.Mark
}

func (k *keyed) variants(to []*topic.Topic) int {
	k.seen = k.seen[:0]
	plain := 0
	for _, t := range to {
		if v := variantOf(t); v == (variant{}) {
			plain = 1
		} else if !slices.Contains(k.seen, v) {
			k.seen = append(k.seen, v)
		}
	}
	return plain + len(k.seen)
}

// remember saves b's position, so that addKeyed can undo the next append.
func (k *keyed) remember(b *record.Builder) {
	if k.active {
		k.undo = append(k.undo, builderMark{b, b.Mark()})
	}
}

// addKeyed implements Add when at least one topic sets record.key or header.profile.
func (g *WriteBatch) addKeyed(to []*topic.Topic, m *message.Published, nowMillis int64) (err error) {
	k, before := &g.keyed, g.bytes
	k.topics, k.shards = append(k.topics[:0], to...), k.shards[:0]
	slices.SortStableFunc(k.topics, compareVariants)
	k.active = true
	for left, rest := k.variants(to)-1, k.topics; err == nil && len(rest) > 0; left-- {
		n := 1
		for n < len(rest) && variantOf(rest[n]) == variantOf(rest[0]) {
			n++
		}
		reserved := left * g.reserve(m) // leave space for the remaining variants
		g.bytes += reserved
		err = g.addVariant(rest[:n], *m, nowMillis)
		g.bytes -= reserved
		k.shards, rest = append(k.shards, g.to...), rest[n:]
	}
	if err == nil {
		g.noteAdded(k.topics, k.shards, m)
	} else {
		for _, u := range slices.Backward(k.undo) {
			u.builder.Rewind(u.mark)
		}
		g.bytes = before
	}
	clear(k.undo)
	k.active, k.undo = false, k.undo[:0]
	if cap(k.key) > framingMax {
		k.key = nil
	}
	return err
}

func (g *WriteBatch) addVariant(to []*topic.Topic, m message.Published, nowMillis int64) error {
	if source := to[0].KeySource(); source != "" {
		key, err := g.converter.KeyFrom(source, &m)
		if err != nil {
			return err
		}
		if len(key) > 0 { // key may alias the converter's buffer
			g.keyed.key = append(g.keyed.key[:0], key...)
			key = g.keyed.key
		}
		m.Key, m.KeyChosen = key, true
	}
	g.converter.ApplyProfile(to[0].HeaderProfile(), &m, to[0].KeySource() != "")
	return g.addSame(to, &m, nowMillis)
}
