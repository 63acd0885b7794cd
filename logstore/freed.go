package logstore

import "github.com/polylog-broker/polylog/logstore/internal/machine"

// freedLimit bounds the ranges that are remembered between cleaning rounds. Each range costs an
// index lookup, so beyond the limit an occasional full recount is cheaper.
const freedLimit = 1 << 13

// freedLog collects deleted offsets until the cleaner subtracts them from the live counts. Adjacent
// ranges are merged, so a queue consumed in order needs only one. The store's lock guards it.
type freedLog struct {
	ranges   map[Shard][]Range
	n        int
	overflow bool  // ranges is incomplete
	offsets  int64 // total offsets freed
}

func (l *freedLog) add(out *machine.Outcome) {
	if out.Unlisted > 0 {
		*l = freedLog{overflow: true, offsets: l.offsets + out.Unlisted}
	}
	for _, f := range out.Freed {
		l.addOne(f.Shard, f.Range)
	}
}

func (l *freedLog) addOne(sh Shard, r Range) {
	l.offsets += r.To - r.From
	if l.overflow {
		return
	}
	rs := l.ranges[sh]
	if n := len(rs); n > 0 {
		switch last := &rs[n-1]; {
		case last.To == r.From:
			last.To = r.To
			return
		case last.From == r.To:
			last.From = r.From
			return
		}
	}
	if l.n == freedLimit {
		*l = freedLog{overflow: true, offsets: l.offsets}
		return
	}
	if l.ranges == nil {
		l.ranges = map[Shard][]Range{}
	}
	l.ranges[sh] = append(rs, r)
	l.n++
}

func (l *freedLog) take() freedLog {
	t := *l
	*l = freedLog{}
	return t
}
