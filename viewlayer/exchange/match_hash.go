package exchange

import (
	"encoding/binary"
	"fmt"
	"math"
	"strconv"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// The values of the argument hash-property.
const (
	hashCorrelationID = "correlation_id"
	hashMessageID     = "message_id"
	hashTimestamp     = "timestamp"
)

func (x *exchange) parseHashArguments() error {
	header, property := textOf(x.Arguments, argHashHeader), textOf(x.Arguments, argHashProperty)
	x.hashHeader, x.hashProperty = string(header), string(property)
	const what = "arg '" + argHashProperty + "'"
	switch p := x.hashProperty; {
	case property == nil:
	case header != nil:
		return &ArgumentError{what, "it cannot be combined with '" + argHashHeader + "'"}
	case p != hashCorrelationID && p != hashMessageID && p != hashTimestamp:
		return &ArgumentError{what, "expected correlation_id, message_id or timestamp"}
	}
	return nil
}

// parseWeight reads the routing key of a binding of a consistent-hash exchange.
func parseWeight(key string) (float64, error) {
	weight, err := strconv.Atoi(key)
	if err != nil || weight < 1 {
		return 0, &ArgumentError{"routing key", fmt.Sprintf("expected a positive integer as the weight, got '%s'", key)}
	}
	return float64(weight), nil
}

// appendHashed appends the part of a message that a consistent-hash exchange routes by. Messages
// that lack this part all have the same hash.
func (x *exchange) appendHashed(dst, routingKey []byte, p *message.Properties) []byte {
	switch {
	case x.hashHeader != "":
		v, _ := p.Headers.Get(x.hashHeader)
		return appendCanonical(dst, v)
	case x.hashProperty == hashCorrelationID:
		return append(dst, p.CorrelationID...)
	case x.hashProperty == hashMessageID:
		return append(dst, p.MessageID...)
	case x.hashProperty == hashTimestamp:
		return binary.BigEndian.AppendUint64(dst, p.Timestamp)
	}
	return append(dst, routingKey...)
}

// pickByHash chooses a destination by weighted rendezvous hashing. The choice depends only on the
// names and weights, so it is the same on every node and after a restart. Adding or removing a
// destination moves only the keys that this destination gains or had.
func pickByHash(root *node, hashed []byte) (best *destination) {
	hash, lowest := xxhash.Sum64(hashed), math.Inf(1)
	for key, n := range root.children.all {
		weight, _ := parseWeight(key) // the binding was checked when it was loaded
		for _, t := range n.targets.all {
			uniform := float64(hashPair(hash, xxhash.Sum64String(t.name))>>11+1) / (1 << 53)
			if score := -math.Log(uniform) / weight; score < lowest {
				best, lowest = t.destination, score
			}
		}
	}
	return best
}

// pickAtRandom chooses each destination with the same probability.
func (r *Router) pickAtRandom(root *node) *destination {
	draw := hashPair(binary.BigEndian.Uint64(r.seed[:]), r.draws.Add(1))
	return root.targets.at(int(draw % uint64(root.targets.len()))).destination
}

func hashPair(a, b uint64) uint64 {
	var pair [16]byte
	binary.BigEndian.PutUint64(pair[:], a)
	binary.BigEndian.PutUint64(pair[8:], b)
	return xxhash.Sum64(pair[:])
}
