package wire

import "fmt"

// Code is a reason code of version 5 (2.4). Callers use these codes for every version: CONNACK and
// SUBACK translate them to and from the return codes of the older versions.
type Code byte

// These are the reason codes. Success also means "normal disconnection" and "granted QoS 0".
const (
	Success                             Code = 0x00
	GrantedQoS1                         Code = 0x01
	GrantedQoS2                         Code = 0x02
	DisconnectWithWill                  Code = 0x04
	NoMatchingSubscribers               Code = 0x10
	NoSubscriptionExisted               Code = 0x11
	ContinueAuthentication              Code = 0x18
	Reauthenticate                      Code = 0x19
	UnspecifiedError                    Code = 0x80
	MalformedPacket                     Code = 0x81
	ProtocolError                       Code = 0x82
	ImplementationSpecificError         Code = 0x83
	UnsupportedProtocolVersion          Code = 0x84
	ClientIdentifierNotValid            Code = 0x85
	BadUserNameOrPassword               Code = 0x86
	NotAuthorized                       Code = 0x87
	ServerUnavailable                   Code = 0x88
	ServerBusy                          Code = 0x89
	Banned                              Code = 0x8A
	ServerShuttingDown                  Code = 0x8B
	BadAuthenticationMethod             Code = 0x8C
	KeepAliveTimeout                    Code = 0x8D
	SessionTakenOver                    Code = 0x8E
	TopicFilterInvalid                  Code = 0x8F
	TopicNameInvalid                    Code = 0x90
	PacketIdentifierInUse               Code = 0x91
	PacketIdentifierNotFound            Code = 0x92
	ReceiveMaximumExceeded              Code = 0x93
	TopicAliasInvalid                   Code = 0x94
	PacketTooLarge                      Code = 0x95
	MessageRateTooHigh                  Code = 0x96
	QuotaExceeded                       Code = 0x97
	AdministrativeAction                Code = 0x98
	PayloadFormatInvalid                Code = 0x99
	RetainNotSupported                  Code = 0x9A
	QoSNotSupported                     Code = 0x9B
	UseAnotherServer                    Code = 0x9C
	ServerMoved                         Code = 0x9D
	SharedSubscriptionsNotSupported     Code = 0x9E
	ConnectionRateExceeded              Code = 0x9F
	MaximumConnectTime                  Code = 0xA0
	SubscriptionIdentifiersNotSupported Code = 0xA1
	WildcardSubscriptionsNotSupported   Code = 0xA2
)

const (
	publishAcks   typeSet = 1<<PUBACK | 1<<PUBREC
	releases      typeSet = 1<<PUBREL | 1<<PUBCOMP
	subscribeAcks typeSet = 1<<SUBACK | 1<<UNSUBACK
	endings       typeSet = 1<<CONNACK | 1<<DISCONNECT
)

// codes has the name of each code and the packets that may carry it.
var codes = [256]struct {
	name string
	in   typeSet
}{
	Success:                             {"success", 1<<CONNACK | publishAcks | releases | 1<<SUBACK | 1<<UNSUBACK | 1<<DISCONNECT | 1<<AUTH},
	GrantedQoS1:                         {"granted QoS 1", 1 << SUBACK},
	GrantedQoS2:                         {"granted QoS 2", 1 << SUBACK},
	DisconnectWithWill:                  {"disconnect with will message", 1 << DISCONNECT},
	NoMatchingSubscribers:               {"no matching subscribers", publishAcks},
	NoSubscriptionExisted:               {"no subscription existed", 1 << UNSUBACK},
	ContinueAuthentication:              {"continue authentication", 1 << AUTH},
	Reauthenticate:                      {"re-authenticate", 1 << AUTH},
	UnspecifiedError:                    {"unspecified error", endings | publishAcks | subscribeAcks},
	MalformedPacket:                     {"malformed packet", endings},
	ProtocolError:                       {"protocol error", endings},
	ImplementationSpecificError:         {"implementation specific error", endings | publishAcks | subscribeAcks},
	UnsupportedProtocolVersion:          {"unsupported protocol version", 1 << CONNACK},
	ClientIdentifierNotValid:            {"client identifier not valid", 1 << CONNACK},
	BadUserNameOrPassword:               {"bad user name or password", 1 << CONNACK},
	NotAuthorized:                       {"not authorized", endings | publishAcks | subscribeAcks},
	ServerUnavailable:                   {"server unavailable", 1 << CONNACK},
	ServerBusy:                          {"server busy", endings},
	Banned:                              {"banned", 1 << CONNACK},
	ServerShuttingDown:                  {"server shutting down", 1 << DISCONNECT},
	BadAuthenticationMethod:             {"bad authentication method", endings},
	KeepAliveTimeout:                    {"keep alive timeout", 1 << DISCONNECT},
	SessionTakenOver:                    {"session taken over", 1 << DISCONNECT},
	TopicFilterInvalid:                  {"topic filter invalid", subscribeAcks | 1<<DISCONNECT},
	TopicNameInvalid:                    {"topic name invalid", endings | publishAcks},
	PacketIdentifierInUse:               {"packet identifier in use", publishAcks | subscribeAcks},
	PacketIdentifierNotFound:            {"packet identifier not found", releases},
	ReceiveMaximumExceeded:              {"receive maximum exceeded", 1 << DISCONNECT},
	TopicAliasInvalid:                   {"topic alias invalid", 1 << DISCONNECT},
	PacketTooLarge:                      {"packet too large", endings},
	MessageRateTooHigh:                  {"message rate too high", 1 << DISCONNECT},
	QuotaExceeded:                       {"quota exceeded", endings | publishAcks | 1<<SUBACK},
	AdministrativeAction:                {"administrative action", 1 << DISCONNECT},
	PayloadFormatInvalid:                {"payload format invalid", endings | publishAcks},
	RetainNotSupported:                  {"retain not supported", endings},
	QoSNotSupported:                     {"QoS not supported", endings},
	UseAnotherServer:                    {"use another server", endings},
	ServerMoved:                         {"server moved", endings},
	SharedSubscriptionsNotSupported:     {"shared subscriptions not supported", 1<<SUBACK | 1<<DISCONNECT},
	ConnectionRateExceeded:              {"connection rate exceeded", endings},
	MaximumConnectTime:                  {"maximum connect time", 1 << DISCONNECT},
	SubscriptionIdentifiersNotSupported: {"subscription identifiers not supported", 1<<SUBACK | 1<<DISCONNECT},
	WildcardSubscriptionsNotSupported:   {"wildcard subscriptions not supported", 1<<SUBACK | 1<<DISCONNECT},
}

func (c Code) String() string {
	if name := codes[c].name; name != "" {
		return name
	}
	return fmt.Sprintf("reason code 0x%02X", byte(c))
}

// Failed reports whether the code stands for a failure.
func (c Code) Failed() bool { return c >= UnspecifiedError }

// AllowedIn reports whether a packet of type t may carry the code.
func (c Code) AllowedIn(t Type) bool { return codes[c].in.has(t) }

// Error is a refusal, with the reason code and the reason string for the peer.
type Error struct {
	Code Code
	Text string
}

func (e *Error) Error() string { return e.Code.String() + ": " + e.Text }

func Errorf(code Code, format string, args ...any) error {
	return &Error{code, fmt.Sprintf(format, args...)}
}

func (r *parser) code() Code {
	c := Code(r.byte("reason code"))
	if !c.AllowedIn(r.Type) {
		r.fail(ProtocolError, "reason code 0x%02X is not allowed", byte(c))
	}
	return c
}

// reason reads the end of an acknowledgement, DISCONNECT or AUTH. A sender may leave out empty
// properties, and then also the code Success.
func (r *parser) reason() (c Code, p Properties) {
	if r.version == V5 && r.more() {
		c = r.code()
		if r.more() {
			p = r.properties(r.Type)
		}
	}
	return c, p
}

// appendReason appends the shortest form that parser.reason reads.
func appendReason(b []byte, v Version, c Code, p Properties) []byte {
	switch {
	case v != V5, c == Success && len(p) == 0:
		return b
	case len(p) == 0:
		return append(b, byte(c))
	}
	return p.append(append(b, byte(c)), v)
}
