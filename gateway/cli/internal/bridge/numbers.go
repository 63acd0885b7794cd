package bridge

import (
	"cmp"
	"context"
	"encoding/binary"
	"math"
	"regexp"
	"slices"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// The source's API lists a decimal as a float, and a timestamp as an integer. A copy with those
// may match other messages, and no client's unbind. But a binding's properties key is a checksum
// that covers the types. So the command binds its own exchange with each guess for a moment, and
// compares the keys.

// leastTime is the least integer that may be a timestamp. It is in 1973.
const leastTime = 100_000_000

// mayHideType also finds a date, as which a Polylog lists a timestamp.
var mayHideType = regexp.MustCompile(`:\s*(\d{9}|\d+\.\d|"\d{4}-)`)

// markInexact marks the source's bindings that have a decimal or a timestamp.
func (s *session) markInexact(ctx context.Context, v *view) error {
	known := map[string]bool{}
	for _, o := range v.objects {
		b := o.binding
		if b == nil || !mayHideType.Match(b.Arguments) {
			continue
		}
		id := string(o.version) + b.PropertiesKey
		is, wasTried := s.inexact[id]
		if !wasTried {
			var err error
			if is, err = s.hidesType(ctx, b); err != nil && !isRefusal(err) {
				return err
			}
			s.inexact[id] = is
		}
		b.IsInexact, known[id] = is, is
	}
	s.inexact = known
	return nil
}

func (s *session) hidesType(ctx context.Context, b *importapi.Binding) (is bool, err error) {
	if !s.HidesVoids { // a Polylog's keys cover no types, but it tells
		var t importapi.Topology
		err := s.sides[there].get(ctx, s.sides[there].importPath("topology"), &t)
		return slices.ContainsFunc(t.Bindings, func(told importapi.Binding) bool {
			return told.IsInexact && told.Destination == b.Destination && told.PropertiesKey == b.PropertiesKey
		}), err
	}
	table, err := importapi.ParseArguments(b.Arguments)
	if err != nil {
		return false, declined{err}
	}
	source, own := s.sides[there], &importapi.Binding{Source: markName, Destination: markName, DestinationType: "exchange", Key: b.Key}
	for _, guess := range guesses(table) {
		if err := s.bindWith(ctx, there, own, guess); err != nil {
			return false, err
		}
	}
	var listed []importapi.Binding
	err = source.get(ctx, source.bindingsPath(own), &listed)
	for _, tried := range listed {
		is = is || tried.PropertiesKey == b.PropertiesKey
		err = cmp.Or(err, source.remove(ctx, source.bindingsPath(own, tried.PropertiesKey)))
	}
	return is, err
}

// guesses returns the table with one number at a time in each form that the API would list alike.
func guesses(table message.Table) (all []message.Table) {
	for it := table.Fields(); it.Next(); {
		for _, form := range formsOf(it.Field().Value) {
			var b message.TableBuilder
			for others := table.Fields(); others.Next(); {
				f := others.Field()
				if slices.Equal(f.Name, it.Field().Name) {
					f.Value, _, _ = message.ParseValue(form) // it is well formed
				}
				b.Value(string(f.Name), f.Value)
			}
			guess, _ := b.Table() // so is this
			all = append(all, guess)
		}
	}
	return all
}

func formsOf(v message.Value) (encoded [][]byte) {
	if n, isInt := v.Int(); isInt && n >= leastTime {
		return [][]byte{binary.BigEndian.AppendUint64([]byte{byte(message.TypeTimestamp)}, uint64(n))}
	}
	f, isFloat := v.Float()
	for scale := 0; isFloat && scale <= 6; scale++ {
		if n := math.Round(f * math.Pow10(scale)); n >= 0 && n <= math.MaxInt32 && n/math.Pow10(scale) == f {
			encoded = append(encoded, binary.BigEndian.AppendUint32([]byte{byte(message.TypeDecimal), byte(scale)}, uint32(n)))
		}
	}
	return encoded
}
