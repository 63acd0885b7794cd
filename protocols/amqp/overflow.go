package amqp

import "github.com/polylog-broker/polylog/viewlayer/exchange"

// overflow finds the confirms of the messages of a gathering that full queues refuse.
type overflow struct {
	confirms []confirmID           // by the number of the message, up to the last one that may be refused
	refused  map[*channel][]uint64 // ascending sequence numbers
}

type confirmID struct {
	ch       *channel
	sequence uint64 // 0: no confirm is due
}

// add adds a message for its queues.
func (g *gathering) add(m *publication, to *exchange.Route, nowMillis int64) error {
	number := g.messages.Len()
	if err := g.messages.Add(to.Queues, &to.Message, nowMillis); err != nil || !g.messages.MayRefuse() {
		return err
	}
	o := &g.overflow
	for len(o.confirms) <= number {
		o.confirms = append(o.confirms, confirmID{})
	}
	o.confirms[number] = confirmID{m.ch, m.sequence}
	return nil
}

func (g *gathering) noteRefused() {
	o := &g.overflow
	for number := range g.messages.Refusals() {
		if c := o.confirms[number]; c.sequence > 0 {
			if o.refused == nil {
				o.refused = map[*channel][]uint64{}
			}
			o.refused[c.ch] = append(o.refused[c.ch], c.sequence)
		}
	}
}

// split cuts each channel's confirms into runs of stored and of refused messages.
func (o *overflow) split(dues []due) (runs []due) {
	if len(o.refused) == 0 {
		return dues
	}
	for _, d := range dues {
		refused := o.refused[d.ch]
		for sequence := d.first; sequence <= d.last; sequence++ {
			isRefused := len(refused) > 0 && refused[0] == sequence
			if isRefused {
				refused = refused[1:]
			}
			if sequence == d.first || runs[len(runs)-1].refused != isRefused {
				runs = append(runs, due{ch: d.ch, first: sequence, refused: isRefused})
			}
			runs[len(runs)-1].last = sequence
		}
	}
	return runs
}

func (o *overflow) reset() {
	clear(o.confirms)
	o.confirms, o.refused = o.confirms[:0], nil
}
