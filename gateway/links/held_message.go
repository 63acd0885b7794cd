package links

import (
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

type heldMessage struct {
	in, out message.Published // the message as read from the source, and as sent to the target

	lease     queue.Lease // set if the source is a local queue
	partition int         // set if the source is a stream
	offset    int64

	preparedFor target // nil until out is set
	isDropped   bool   // the message is not meant for the target
	flaw        *flaw  // nil unless the target can never accept the message
	copies      int    // number of local target queues that the message goes to
	isSent      bool   // a remote target has confirmed the message
}

// flaw is the reason why a message can never be delivered.
type flaw struct {
	reason string // for x-undelivered-reason
	error
}

// These are the values of x-undelivered-reason.
const (
	keptUnroutable = "link_unroutable"
	keptTooLarge   = "link_too_large"
	keptRefused    = "link_refused"
)

var errUnroutable = errors.New("the target exchange does not route the message to any queue")

// refusal means that the target currently accepts no messages. It does not end the attempt.
type refusal struct{ error }

// hop is an entry that a link adds to the front of an array in the headers.
type hop struct {
	header   string
	replaces bool // the earlier entries are dropped
	write    func(*message.TableBuilder, *heldMessage)
}

// hopsMax limits the entries of such an array, which would grow forever for a message in a loop.
const hopsMax = 16

// prepare builds p.out.
func (a *attempt) prepare(p *heldMessage) {
	if p.preparedFor == a.target {
		return
	}
	p.preparedFor, p.out = a.target, p.in
	p.out.Addressed = false
	if a.to.queue != "" {
		p.out.Exchange, p.out.RoutingKey = nil, a.toQueue
	}
	if a.to.exchange != nil {
		p.out.Exchange = a.toExchange
	}
	if a.to.key != nil {
		p.out.RoutingKey = a.toKey
	}
	if a.source != nil && a.hop == nil && !a.addsTimestamp && a.properties.Flags == 0 {
		return
	}
	if err := a.rewrite(p); err != nil {
		p.flaw = &flaw{keptRefused, err}
	}
}

func (a *attempt) rewrite(p *heldMessage) (err error) {
	raw := p.in.Properties
	if a.properties.Flags != 0 { // the stored AMQP 1.0 sections would show the old properties
		raw = message.WithoutSections(raw)
	}
	var props message.Properties
	if err := props.Parse(raw); err != nil {
		return err
	}
	if v, has := props.Headers.Get(headerReceivedFrom); a.dropsTravelled && has && props.Has(message.FlagHeaders) {
		if hops, _ := v.Array(); hasValues(hops) {
			p.isDropped = true
			return nil
		}
	}
	before := props.Flags
	replace(&props, &a.properties)
	isForeign := a.source == nil || a.properties.Has(message.FlagUserID)
	if props.Has(message.FlagUserID) && isForeign && !a.maySendAs(props.UserID) {
		props.Flags &^= message.FlagUserID
	}
	if a.hop == nil && !a.addsTimestamp && a.properties.Flags == 0 && props.Flags == before {
		return nil
	}
	if a.hop != nil || a.addsTimestamp {
		if props.Headers, err = a.withOwnHeaders(p, &props); err != nil {
			return err
		}
		props.Flags |= message.FlagHeaders
	}
	p.out.Properties, err = props.AppendTo(nil)
	return err
}

func hasValues(a message.Array) bool {
	it := a.Values()
	return it.Next()
}

// maySendAs reports whether a user-id that this broker has not checked may reach the target.
func (a *attempt) maySendAs(userID []byte) bool {
	t, isLocal := a.target.(*localTarget)
	switch {
	case !isLocal: // the remote broker checks the user-id
		return true
	case a.kind != Shovel && !a.trustsUserID:
		return false
	}
	p := t.principal
	return a.Creator == nil || p.HasName(string(userID)) || p.HasTag(access.TagImpersonator) || a.trustsUserID && p.HasTag(access.TagAdministrator)
}

func (a *attempt) withOwnHeaders(p *heldMessage, props *message.Properties) (message.Table, error) {
	const timestamp, originalExchange, originalKey = "x-shovelled-timestamp", "x-original-exchange", "x-original-routing-key"
	b := &a.headers
	b.Reset()
	var earlier message.Array
	hasAddress := false
	for it := props.Headers.Fields(); props.Has(message.FlagHeaders) && it.Next(); {
		switch f := it.Field(); {
		case a.hop != nil && string(f.Name) == a.hop.header:
			earlier, _ = f.Value.Array() // any publisher can write the header, so another type is dropped
		case !a.addsTimestamp || string(f.Name) != timestamp:
			hasAddress = hasAddress || string(f.Name) == originalExchange
			b.Value(string(f.Name), f.Value)
		}
	}
	if a.addsTimestamp {
		b.Int64(timestamp, a.b.Now().Unix())
	}
	if a.notesAddress && !hasAddress {
		b.Text(originalExchange, string(p.in.Exchange))
		b.Text(originalKey, string(p.in.RoutingKey))
	}
	if a.hop != nil {
		b.OpenArray(a.hop.header)
		b.OpenTable("")
		a.hop.write(b, p)
		b.Close()
		for n, it := 1, earlier.Values(); !a.hop.replaces && n < hopsMax && it.Next(); n++ {
			b.Value("", it.Value())
		}
		b.Close()
	}
	return b.Table()
}

// replace overwrites the properties of p with those that are set in by.
func replace(p, by *message.Properties) {
	if by.Flags == 0 {
		return
	}
	for flag, field := range map[uint16]func(*message.Properties) *[]byte{
		message.FlagContentType:     func(p *message.Properties) *[]byte { return &p.ContentType },
		message.FlagContentEncoding: func(p *message.Properties) *[]byte { return &p.ContentEncoding },
		message.FlagCorrelationID:   func(p *message.Properties) *[]byte { return &p.CorrelationID },
		message.FlagReplyTo:         func(p *message.Properties) *[]byte { return &p.ReplyTo },
		message.FlagExpiration:      func(p *message.Properties) *[]byte { return &p.Expiration },
		message.FlagMessageID:       func(p *message.Properties) *[]byte { return &p.MessageID },
		message.FlagType:            func(p *message.Properties) *[]byte { return &p.Type },
		message.FlagUserID:          func(p *message.Properties) *[]byte { return &p.UserID },
		message.FlagAppID:           func(p *message.Properties) *[]byte { return &p.AppID },
		message.FlagClusterID:       func(p *message.Properties) *[]byte { return &p.ClusterID },
	} {
		if by.Has(flag) {
			*field(p) = slices.Clip(*field(by))
		}
	}
	if by.Has(message.FlagHeaders) {
		p.Headers = by.Headers
	}
	if by.Has(message.FlagDeliveryMode) {
		p.DeliveryMode = by.DeliveryMode
	}
	if by.Has(message.FlagPriority) {
		p.Priority = by.Priority
	}
	if by.Has(message.FlagTimestamp) {
		p.Timestamp = by.Timestamp
	}
	p.Flags |= by.Flags
}
