package bridge

import (
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// The source's API lists a decimal as a float, and a timestamp as an integer. A copy with those
// may match other messages, and no client's unbind. But a binding's properties key is a checksum
// that covers the types. So the command binds its own exchange with each guess for a moment, and
// compares the keys.

// leastTime is the least integer that may be a timestamp. It is in 1973.
const leastTime = 100_000_000

var (
	// mayHideType also finds a date, as which a Polylog lists a timestamp.
	mayHideType = regexp.MustCompile(`:\s*(\d{9}|\d+\.\d|"\d{4}-|[\[{])`)
	// isNested finds an array or a table, inside which RabbitMQ compares all types.
	isNested = regexp.MustCompile(`"\s*:\s*[\[{]`)
)

// markInexact marks the source's bindings whose types cannot cross.
func (s *session) markInexact(ctx context.Context, v *view) error {
	bindings, known := maps.Clone(v.forTwins), map[string]bool{}
	for i, o := range v.objects {
		if o.binding != nil && mayHideType.Match(o.binding.Arguments) {
			bindings[i] = o.binding
		}
	}
	for i, b := range bindings {
		if !mayHideType.Match(b.Arguments) {
			continue
		}
		id := string(i) + b.PropertiesKey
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

func (s *session) hidesType(ctx context.Context, b *importapi.Binding) (bool, error) {
	if !s.HidesVoids { // a Polylog's keys cover no types, but it tells
		var t importapi.Topology
		err := s.sides[there].get(ctx, s.sides[there].importPath("topology"), &t)
		return slices.ContainsFunc(t.Bindings, func(told importapi.Binding) bool {
			return told.IsInexact && told.PropertiesKey == b.PropertiesKey &&
				(told.Destination == b.Destination || twinName(told.Destination) == b.Destination)
		}), err
	}
	table, err := importapi.ParseArguments(b.Arguments)
	if err != nil {
		return false, declined{err}
	}
	if isNested.Match(b.Arguments) {
		isExact, err := s.hasKeyOf(ctx, b, []message.Table{table})
		return !isExact && err == nil, err
	}
	return s.hasKeyOf(ctx, b, guesses(table))
}

// hasKeyOf reports whether the source gives one of the tables the checksum of a binding.
func (s *session) hasKeyOf(ctx context.Context, b *importapi.Binding, tables []message.Table) (has bool, err error) {
	source, own := s.sides[there], &importapi.Binding{Source: markName, Destination: markName, DestinationType: "exchange"}
	for _, table := range tables {
		if err := s.bindWith(ctx, there, own, table); err != nil {
			return false, err
		}
	}
	var listed []importapi.Binding
	err = source.get(ctx, source.bindingsPath(own), &listed)
	for _, tried := range listed { // without a routing key, the properties key is a tilde and the checksum
		has = has || strings.HasSuffix(b.PropertiesKey, tried.PropertiesKey)
		err = cmp.Or(err, source.remove(ctx, source.bindingsPath(own, tried.PropertiesKey)))
	}
	return has, err
}

// inexactTwins returns the exchanges to which a private queue is bound by what cannot cross.
func inexactTwins(views [2]*view) (exchanges []string) {
	for _, v := range views {
		for _, b := range v.forTwins {
			if b.IsInexact && !slices.Contains(exchanges, b.Source) {
				exchanges = append(exchanges, b.Source)
			}
		}
	}
	return exchanges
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
	if !isFloat || f < 0 || f > math.MaxUint8 {
		return nil
	}
	// RabbitMQ writes the scale before the point and the digits after it, so 3.10 is listed as 2.31.
	_, digits, _ := strings.Cut(strconv.FormatFloat(f, 'f', -1, 64), ".")
	for zeros := range 6 {
		if n, err := strconv.ParseUint("0"+digits+strings.Repeat("0", zeros), 10, 31); err == nil {
			encoded = append(encoded, binary.BigEndian.AppendUint32([]byte{byte(message.TypeDecimal), byte(f)}, uint32(n)))
		}
	}
	return encoded
}
