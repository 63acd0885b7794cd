package wire

import "fmt"

// PropertyID names a property of version 5 (2.2.2.2).
type PropertyID byte

// These are the properties. All times are in seconds.
const (
	PayloadFormat                   PropertyID = 0x01
	MessageExpiry                   PropertyID = 0x02
	ContentType                     PropertyID = 0x03
	ResponseTopic                   PropertyID = 0x08
	CorrelationData                 PropertyID = 0x09
	SubscriptionIdentifier          PropertyID = 0x0B
	SessionExpiry                   PropertyID = 0x11
	AssignedClientIdentifier        PropertyID = 0x12
	ServerKeepAlive                 PropertyID = 0x13
	AuthenticationMethod            PropertyID = 0x15
	AuthenticationData              PropertyID = 0x16
	RequestProblemInformation       PropertyID = 0x17
	WillDelay                       PropertyID = 0x18
	RequestResponseInformation      PropertyID = 0x19
	ResponseInformation             PropertyID = 0x1A
	ServerReference                 PropertyID = 0x1C
	ReasonString                    PropertyID = 0x1F
	ReceiveMaximum                  PropertyID = 0x21
	TopicAliasMaximum               PropertyID = 0x22
	TopicAlias                      PropertyID = 0x23
	MaximumQoS                      PropertyID = 0x24
	RetainAvailable                 PropertyID = 0x25
	UserProperty                    PropertyID = 0x26
	MaximumPacketSize               PropertyID = 0x27
	WildcardSubscriptionAvailable   PropertyID = 0x28
	SubscriptionIdentifierAvailable PropertyID = 0x29
	SharedSubscriptionAvailable     PropertyID = 0x2A
)

// kind is the encoding of a property's value. Zero stands for an unknown property.
type kind byte

const (
	kindFlag kind = iota + 1 // one byte, 0 or 1
	kindUint16
	kindUint32
	kindVarint
	kindBinary
	kindString
	kindPair
)

// will counts as a packet type here, because the will in CONNECT has its own properties.
const will Type = 16

const (
	messages  typeSet = 1<<PUBLISH | 1<<will
	handshake typeSet = 1<<CONNECT | 1<<CONNACK
	answers   typeSet = endings | publishAcks | releases | subscribeAcks | 1<<AUTH
)

// propertyRules has the name and encoding of each property, and the packets that may carry it.
var propertyRules = [256]struct {
	name string
	kind kind
	in   typeSet
}{
	PayloadFormat:                   {"payload format", kindFlag, messages},
	MessageExpiry:                   {"message expiry", kindUint32, messages},
	ContentType:                     {"content type", kindString, messages},
	ResponseTopic:                   {"response topic", kindString, messages},
	CorrelationData:                 {"correlation data", kindBinary, messages},
	SubscriptionIdentifier:          {"subscription identifier", kindVarint, 1<<PUBLISH | 1<<SUBSCRIBE},
	SessionExpiry:                   {"session expiry", kindUint32, handshake | 1<<DISCONNECT},
	AssignedClientIdentifier:        {"assigned client identifier", kindString, 1 << CONNACK},
	ServerKeepAlive:                 {"server keep alive", kindUint16, 1 << CONNACK},
	AuthenticationMethod:            {"authentication method", kindString, handshake | 1<<AUTH},
	AuthenticationData:              {"authentication data", kindBinary, handshake | 1<<AUTH},
	RequestProblemInformation:       {"request problem information", kindFlag, 1 << CONNECT},
	WillDelay:                       {"will delay", kindUint32, 1 << will},
	RequestResponseInformation:      {"request response information", kindFlag, 1 << CONNECT},
	ResponseInformation:             {"response information", kindString, 1 << CONNACK},
	ServerReference:                 {"server reference", kindString, endings},
	ReasonString:                    {"reason string", kindString, answers},
	ReceiveMaximum:                  {"receive maximum", kindUint16, handshake},
	TopicAliasMaximum:               {"topic alias maximum", kindUint16, handshake},
	TopicAlias:                      {"topic alias", kindUint16, 1 << PUBLISH},
	MaximumQoS:                      {"maximum QoS", kindFlag, 1 << CONNACK},
	RetainAvailable:                 {"retain available", kindFlag, 1 << CONNACK},
	UserProperty:                    {"user property", kindPair, ^typeSet(0)},
	MaximumPacketSize:               {"maximum packet size", kindUint32, handshake},
	WildcardSubscriptionAvailable:   {"wildcard subscription available", kindFlag, 1 << CONNACK},
	SubscriptionIdentifierAvailable: {"subscription identifier available", kindFlag, 1 << CONNACK},
	SharedSubscriptionAvailable:     {"shared subscription available", kindFlag, 1 << CONNACK},
}

func (id PropertyID) String() string {
	if name := propertyRules[id].name; name != "" {
		return name
	}
	return fmt.Sprintf("property 0x%02X", byte(id))
}

// properties reads and checks the properties of a packet or will. Older versions have none.
func (r *parser) properties(place Type) Properties {
	if r.version != V5 {
		return nil
	}
	list := r.take(r.varint("property length"), "list of properties")
	if len(list) == 0 {
		return nil
	}
	after := r.body
	r.body = list
	var seen uint64
	for r.more() {
		p := r.property()
		r.checkPlace(p.ID, place, seen&(1<<p.ID) != 0)
		r.checkValue(&p)
		seen |= 1 << p.ID
	}
	if seen&(1<<AuthenticationData) != 0 && seen&(1<<AuthenticationMethod) == 0 {
		r.fail(ProtocolError, "there is authentication data but no authentication method")
	}
	if r.err != nil {
		return nil
	}
	r.body = after
	return list
}

func (r *parser) checkPlace(id PropertyID, place Type, repeated bool) {
	switch {
	case !propertyRules[id].in.has(place):
		r.fail(MalformedPacket, "the property %q is not allowed here", id)
	case id == SubscriptionIdentifier && place == PUBLISH:
		if !r.fromServer {
			r.fail(ProtocolError, "only a server may send a subscription identifier")
		}
	case id == SessionExpiry && place == DISCONNECT && r.fromServer:
		r.fail(ProtocolError, "only a client may send a session expiry")
	case repeated && id != UserProperty:
		r.fail(ProtocolError, "the property %q is repeated", id)
	}
}

func (r *parser) checkValue(p *Property) {
	switch rule := &propertyRules[p.ID]; rule.kind {
	case kindFlag:
		if p.Int > 1 {
			r.fail(ProtocolError, "the %v is %d instead of 0 or 1", p.ID, p.Int)
		}
	case kindString, kindPair:
		r.checkString(p.Name, rule.name)
		r.checkString(p.Value, rule.name)
	}
	switch p.ID {
	case ReceiveMaximum, MaximumPacketSize, SubscriptionIdentifier:
		if p.Int == 0 {
			r.fail(ProtocolError, "the %v is 0", p.ID)
		}
	case TopicAlias:
		if p.Int == 0 {
			r.fail(TopicAliasInvalid, "the topic alias is 0")
		}
	case ResponseTopic:
		if !ValidTopic(p.Value) {
			r.fail(ProtocolError, "the response topic is empty or contains a wildcard")
		}
	}
}
