package wire

import "slices"

// These are the connect flags (3.1.2.3).
const (
	connectReserved   = 1 << 0
	connectCleanStart = 1 << 1
	connectWill       = 1 << 2
	connectWillQoS    = 3 << 3
	connectWillRetain = 1 << 5
	connectPassword   = 1 << 6
	connectUserName   = 1 << 7
)

// levelBridge is a bit of the protocol level with which a broker says that it connects as a bridge.
// No specification has it, but Mosquitto sets it by default in version 3.
const levelBridge = 1 << 7

// Connect is a CONNECT packet (3.1).
type Connect struct {
	Version     Version // set by Decode; Append uses its argument
	Bridge      bool    // before version 5: the client is another broker
	CleanStart  bool    // "clean session" before version 5
	KeepAlive   uint16  // in seconds
	Properties  Properties
	ClientID    []byte
	HasWill     bool
	Will        Will
	HasUserName bool
	UserName    []byte
	HasPassword bool
	Password    []byte
}

// Will is the message that the server publishes when a connection ends without DISCONNECT.
type Will struct {
	Topic      []byte
	QoS        byte
	Retain     bool
	Properties Properties
	Payload    []byte
}

func (v Version) protocolName() string {
	if v == V31 {
		return "MQIsdp"
	}
	return "MQTT"
}

// Decode fills p from a CONNECT frame. After an error, p.Version is the version in which to send
// the refusal, or zero if the peer does not speak MQTT.
func (p *Connect) Decode(f Frame) error {
	r := parser{Frame: f}
	var bridge bool
	r.version, bridge = r.protocol()
	if f.padded && r.version == V5 {
		r.fail(MalformedPacket, paddedLength)
	}
	flags := r.connectFlags()
	*p = Connect{
		Version:     r.version,
		Bridge:      bridge,
		CleanStart:  flags&connectCleanStart != 0,
		HasWill:     flags&connectWill != 0,
		HasUserName: flags&connectUserName != 0,
		HasPassword: flags&connectPassword != 0,
	}
	p.KeepAlive = uint16(r.integer(2, "keep alive"))
	p.Properties = r.properties(CONNECT)
	p.ClientID = r.string("client identifier")
	if p.HasWill {
		p.Will = r.will(flags)
	}
	// In version 3.1 the packet may end before the credentials that its flags announce.
	if p.HasUserName = p.HasUserName && (r.more() || p.Version != V31); p.HasUserName {
		p.UserName = r.string("user name")
	}
	if p.HasPassword = p.HasPassword && (r.more() || p.Version != V31); p.HasPassword {
		p.Password = r.binary("password")
	}
	return r.finish()
}

// protocol reads the protocol's name and level, and returns the version in which to answer.
func (r *parser) protocol() (_ Version, bridge bool) {
	name, v := r.binary("protocol name"), Version(r.byte("protocol level"))
	if bridge = v == V31|levelBridge || v == V311|levelBridge; bridge {
		v &^= levelBridge
	}
	switch {
	case r.err != nil, string(name) != V31.protocolName() && string(name) != V5.protocolName():
		r.fail(UnsupportedProtocolVersion, "the protocol name is not MQTT")
		return 0, false
	case v < V31 || v > V5 || string(name) != v.protocolName():
		r.fail(UnsupportedProtocolVersion, "%s level %d is not supported", string(name), byte(v))
		return V311, false // Clients that can fall back to another level look for this form of refusal.
	}
	return v, bridge
}

func (r *parser) connectFlags() byte {
	flags := r.byte("byte of connect flags")
	switch {
	case flags&connectReserved != 0:
		r.fail(MalformedPacket, "the reserved flag is set")
	case flags&connectWillQoS == connectWillQoS:
		r.fail(MalformedPacket, "the will QoS must be 0, 1 or 2, not 3")
	case flags&connectWill == 0 && flags&(connectWillQoS|connectWillRetain) != 0:
		r.fail(MalformedPacket, "will QoS or will retain is set without a will")
	case r.version != V5 && flags&connectPassword != 0 && flags&connectUserName == 0:
		r.fail(MalformedPacket, "there is a password but no user name")
	}
	return flags
}

func (r *parser) will(flags byte) Will {
	w := Will{QoS: flags & connectWillQoS >> 3, Retain: flags&connectWillRetain != 0}
	w.Properties = r.properties(will)
	w.Topic = r.string("will topic")
	w.Payload = r.binary("will payload")
	if !ValidTopic(w.Topic) {
		r.fail(TopicNameInvalid, "the will topic is empty or contains a wildcard")
	}
	return w
}

// Append appends the packet to b.
func (p *Connect) Append(b []byte, v Version) []byte {
	flags := flagIf(p.CleanStart, connectCleanStart) |
		flagIf(p.HasWill, connectWill|p.Will.QoS<<3|flagIf(p.Will.Retain, connectWillRetain)) |
		flagIf(p.HasUserName, connectUserName) | flagIf(p.HasPassword, connectPassword)
	b, body := beginPacket(b, CONNECT)
	b = append(appendField(b, v.protocolName()), byte(v)|flagIf(p.Bridge && v != V5, levelBridge), flags)
	b = p.Properties.append(appendUint16(b, p.KeepAlive), v)
	b = appendField(b, p.ClientID)
	if p.HasWill {
		b = p.Will.Properties.append(b, v)
		b = appendField(appendField(b, p.Will.Topic), p.Will.Payload)
	}
	if p.HasUserName {
		b = appendField(b, p.UserName)
	}
	if p.HasPassword {
		b = appendField(b, p.Password)
	}
	return endPacket(b, body)
}

// returnCodes maps the return codes of CONNACK before version 5 to reason codes.
var returnCodes = []Code{
	Success, UnsupportedProtocolVersion, ClientIdentifierNotValid,
	ServerUnavailable, BadUserNameOrPassword, NotAuthorized,
}

// ReturnCode returns the code that corresponds to c in a CONNACK before version 5. If there is
// none, as for a malformed packet, the server closes the connection without a CONNACK.
func (c Code) ReturnCode() (code byte, exists bool) {
	switch c {
	case Banned, BadAuthenticationMethod:
		c = NotAuthorized
	case UnspecifiedError, ImplementationSpecificError, ServerBusy, ServerShuttingDown,
		QuotaExceeded, UseAnotherServer, ServerMoved, ConnectionRateExceeded:
		c = ServerUnavailable
	}
	i := slices.Index(returnCodes, c)
	return byte(i), i >= 0
}

// Connack is a CONNACK packet (3.2).
type Connack struct {
	SessionPresent bool // not sent in version 3.1
	Code           Code
	Properties     Properties
}

// Decode fills p from a CONNACK frame.
func (p *Connack) Decode(f Frame) error {
	r := parser{Frame: f}
	if string(f.body) == "\x00\x01" {
		r.version = V311 // A server without version 5 refuses that version in the older form.
	}
	flags := r.byte("byte of flags")
	*p = Connack{SessionPresent: flags == 1 && f.version != V31}
	if r.version == V5 {
		p.Code, p.Properties = r.code(), r.properties(CONNACK)
	} else if code := r.byte("return code"); int(code) < len(returnCodes) {
		p.Code = returnCodes[code]
	} else {
		r.fail(ProtocolError, "return code %d is reserved", code)
	}
	switch {
	case flags > 1:
		r.fail(MalformedPacket, "a reserved flag is set")
	case p.SessionPresent && p.Code.Failed():
		r.fail(ProtocolError, "a CONNACK that refuses the connection must not set the session present flag")
	}
	return r.finish()
}

// Append appends the packet to b. It appends nothing if the version is zero, or is before 5 and
// has no ReturnCode for p.Code.
func (p *Connack) Append(b []byte, v Version) []byte {
	code, exists := byte(p.Code), true
	if v != V5 {
		code, exists = p.Code.ReturnCode()
	}
	if v == 0 || !exists {
		return b
	}
	b, body := beginPacket(b, CONNACK)
	b = append(b, flagIf(p.SessionPresent && v != V31, 1), code)
	return endPacket(p.Properties.append(b, v), body)
}

// Disconnect is a DISCONNECT packet (3.14). Before version 5 it is empty, and only clients send it.
type Disconnect struct {
	Code       Code
	Properties Properties
}

// Decode fills p from a DISCONNECT frame.
func (p *Disconnect) Decode(f Frame) error {
	r := parser{Frame: f}
	p.Code, p.Properties = r.reason()
	return r.finish()
}

// Append appends the packet to b.
func (p *Disconnect) Append(b []byte, v Version) []byte {
	b, body := beginPacket(b, DISCONNECT)
	if v == V5 && (p.Code != Success || len(p.Properties) > 0) {
		// An empty list could be left out, but some clients read the code only if a list follows.
		b = p.Properties.append(append(b, byte(p.Code)), v)
	}
	return endPacket(b, body)
}

// Auth is an AUTH packet (3.15). Only version 5 has it.
type Auth struct {
	Code       Code
	Properties Properties
}

// Decode fills p from an AUTH frame.
func (p *Auth) Decode(f Frame) error {
	r := parser{Frame: f}
	p.Code, p.Properties = r.reason()
	_, hasMethod := p.Properties.find(AuthenticationMethod)
	switch {
	case p.Code == Success && !f.fromServer, p.Code == Reauthenticate && f.fromServer:
		r.fail(ProtocolError, "the reason code %q is not allowed in this direction", p.Code)
	case !hasMethod && len(f.body) > 0:
		r.fail(ProtocolError, "the authentication method is missing")
	}
	return r.finish()
}

// Append appends the packet to b.
func (p *Auth) Append(b []byte, v Version) []byte {
	b, body := beginPacket(b, AUTH)
	return endPacket(appendReason(b, v, p.Code, p.Properties), body)
}
