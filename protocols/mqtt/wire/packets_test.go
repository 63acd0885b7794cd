package wire

import (
	"encoding/binary"
	"encoding/hex"
	"strings"
)

// spell returns the bytes of a packet that is written as words: hexadecimal bytes, 'text for a
// string with its length, and ( ) around bytes that are preceded by their variable length.
func spell(words string) []byte {
	stack := [][]byte{nil}
	for _, word := range strings.Fields(strings.NewReplacer("(", " ( ", ")", " ) ").Replace(words)) {
		top := len(stack) - 1
		switch word[0] {
		case '(':
			stack = append(stack, nil)
		case ')':
			stack[top-1] = append(binary.AppendUvarint(stack[top-1], uint64(len(stack[top]))), stack[top]...)
			stack = stack[:top]
		case '\'':
			stack[top] = append(binary.BigEndian.AppendUint16(stack[top], uint16(len(word)-1)), word[1:]...)
		default:
			b, err := hex.DecodeString(word)
			if err != nil {
				panic(err)
			}
			stack[top] = append(stack[top], b...)
		}
	}
	return stack[0]
}

// The decoders, named by the sender of the packets.
var (
	newClient = Decoder{}
	client31  = Decoder{Version: V31}
	client311 = Decoder{Version: V311}
	client5   = Decoder{Version: V5}
	server311 = Decoder{Version: V311, FromServer: true}
	server5   = Decoder{Version: V5, FromServer: true}
)

type text = []byte

var none Properties

type goodPacket struct {
	name  string
	from  Decoder
	words string
	want  packet
}

// canonical packets decode to the value, and the value encodes to the same bytes.
var canonical = []goodPacket{
	{"CONNECT 3.1", newClient, "10 ('MQIsdp 03 02 003c 'id)",
		&Connect{Version: V31, CleanStart: true, KeepAlive: 60, ClientID: text("id")}},
	{"empty client identifier", newClient, "10 ('MQTT 04 00 0000 ')", &Connect{Version: V311}},
	{"bridge", newClient, "10 ('MQTT 84 00 0000 ')", &Connect{Version: V311, Bridge: true}},
	{"empty will payload", newClient, "10 ('MQTT 04 34 0000 ' 'w ')",
		&Connect{Version: V311, HasWill: true, Will: Will{Topic: text("w"), QoS: 2, Retain: true}}},
	{"empty password", newClient, "10 ('MQTT 04 c0 0000 ' 'u ')",
		&Connect{Version: V311, HasUserName: true, UserName: text("u"), HasPassword: true}},
	{"binary password without user name in 5", newClient, "10 ('MQTT 05 40 0000 () ' 0002 ff00)",
		&Connect{Version: V5, HasPassword: true, Password: text("\xff\x00")}},
	{"CONNECT with all properties", newClient,
		"10 ('MQTT 05 0c 0000 (11 ffffffff 21 0002 27 00000003 22 0004 19 01 17 00 15 'm 16 'd) ' (18 00000005 03 't) 'w 'p)",
		&Connect{
			Version: V5, HasWill: true,
			Properties: none.AddInt(SessionExpiry, 1<<32-1).AddInt(ReceiveMaximum, 2).AddInt(MaximumPacketSize, 3).
				AddInt(TopicAliasMaximum, 4).AddInt(RequestResponseInformation, 1).AddInt(RequestProblemInformation, 0).
				AddString(AuthenticationMethod, "m").AddString(AuthenticationData, "d"),
			Will: Will{text("w"), 1, false, none.AddInt(WillDelay, 5).AddString(ContentType, "t"), text("p")},
		}},
	{"session present", server311, "20 (01 00)", &Connack{SessionPresent: true}},
	{"return code", server311, "20 (00 04)", &Connack{Code: BadUserNameOrPassword}},
	{"CONNACK with its properties", server5, "20 (00 00 (12 'i 13 0001 1a 'r 1c 's 24 01 25 00 28 01 29 00 2a 01))",
		&Connack{Properties: none.AddString(AssignedClientIdentifier, "i").AddInt(ServerKeepAlive, 1).
			AddString(ResponseInformation, "r").AddString(ServerReference, "s").AddInt(MaximumQoS, 1).
			AddInt(RetainAvailable, 0).AddInt(WildcardSubscriptionAvailable, 1).
			AddInt(SubscriptionIdentifierAvailable, 0).AddInt(SharedSubscriptionAvailable, 1)}},
	{"QoS 0", client311, "30 ('a/b 00ff)", &Publish{Topic: text("a/b"), Payload: text("\x00\xff")}},
	{"all flags", client311, "3d ('/ ffff)", &Publish{Topic: text("/"), QoS: 2, Dup: true, Retain: true, PacketID: 65535}},
	{"byte order mark", client311, "30 ('\ufeffa)", &Publish{Topic: text("\ufeffa")}},
	{"alias instead of a topic", client5, "30 (' (23 0001))", &Publish{Properties: none.AddInt(TopicAlias, 1)}},
	{"PUBLISH with its properties", client5, "32 ('a 0001 (01 01 02 00000009 08 'r 09 0001ff 26 'k 'v 26 'k ') 70)",
		&Publish{Topic: text("a"), QoS: 1, PacketID: 1, Payload: text("p"),
			Properties: none.AddInt(PayloadFormat, 1).AddInt(MessageExpiry, 9).AddString(ResponseTopic, "r").
				AddBytes(CorrelationData, text("\xff")).AddUser(text("k"), text("v")).AddUser(text("k"), nil)}},
	{"two subscription identifiers", server5, "30 ('a (0b 01 0b ffffff7f))",
		&Publish{Topic: text("a"), Properties: none.AddInt(SubscriptionIdentifier, 1).AddInt(SubscriptionIdentifier, maxVarint)}},
	{"PUBACK", client311, "40 (0102)", &Ack{Type: PUBACK, PacketID: 258}},
	{"PUBREC with a code", server5, "50 (0001 10)", &Ack{PUBREC, 1, NoMatchingSubscribers, nil}},
	{"PUBREL without a code", client5, "62 (0001)", &Ack{Type: PUBREL, PacketID: 1}},
	{"PUBCOMP with a reason", server5, "70 (0001 92 (1f 'why))",
		&Ack{PUBCOMP, 1, PacketIdentifierNotFound, none.AddString(ReasonString, "why")}},
	{"a bad filter beside a good one", client311, "82 (0001 'a# 00 '# 02)",
		&Subscribe{1, nil, []Subscription{{Filter: text("a#")}, {Filter: text("#"), QoS: 2}}}},
	{"subscription options", client5, "82 (0001 (0b 8001) 'a 25 'b 18)",
		&Subscribe{1, none.AddInt(SubscriptionIdentifier, 128),
			[]Subscription{{text("a"), 1, true, false, SendNoRetained}, {text("b"), 0, false, true, SendRetainedIfNew}}}},
	{"SUBACK", server311, "90 (0001 02 80)", &Suback{1, nil, []Code{GrantedQoS2, UnspecifiedError}}},
	{"SUBACK 5", server5, "90 (0001 () 00 8f)", &Suback{1, nil, []Code{Success, TopicFilterInvalid}}},
	{"UNSUBSCRIBE", client5, "a2 (0001 () 'a 'b)", &Unsubscribe{1, nil, []text{text("a"), text("b")}}},
	{"UNSUBACK", server311, "b0 (0001)", &Unsuback{PacketID: 1}},
	{"UNSUBACK 5", server5, "b0 (0001 () 11)", &Unsuback{1, nil, []Code{NoSubscriptionExisted}}},
	{"PINGREQ", client5, "c0 00", &ping{PINGREQ}},
	{"PINGRESP", server5, "d0 00", &ping{PINGRESP}},
	{"DISCONNECT", client311, "e0 00", &Disconnect{}},
	{"DISCONNECT by a server", server5, "e0 (8e ())", &Disconnect{Code: SessionTakenOver}},
	{"DISCONNECT with expiry", client5, "e0 (00 (11 00000001))", &Disconnect{Success, none.AddInt(SessionExpiry, 1)}},
	{"AUTH", client5, "f0 (19 (15 'm))", &Auth{Reauthenticate, none.AddString(AuthenticationMethod, "m")}},
	{"empty AUTH", server5, "f0 00", &Auth{}},
}

// variants are legal packets that Append would spell differently.
var variants = []goodPacket{
	{"PUBACK in full", client5, "40 (0001 00 ())", &Ack{Type: PUBACK, PacketID: 1}},
	{"DISCONNECT without a list", client5, "e0 (04)", &Disconnect{Code: DisconnectWithWill}},
	{"padded length in 3.1.1", client311, "30 8300 'a", &Publish{Topic: text("a")}},
	{"PUBREL with DUP in 3.1", client31, "6a (0001)", &Ack{Type: PUBREL, PacketID: 1}},
	{"announced credentials missing in 3.1", newClient, "10 ('MQIsdp 03 c0 0000 ')", &Connect{Version: V31}},
	{"an old server refuses 5", server5, "20 (00 01)", &Connack{Code: UnsupportedProtocolVersion}},
}

// badPackets are refused with the code, and with a text that contains says.
var badPackets = []struct {
	from  Decoder
	words string
	code  Code
	says  string
}{
	{client5, "00 00", MalformedPacket, "type 0 is reserved"},
	{client311, "f0 00", MalformedPacket, "type 15 is reserved"},
	{newClient, "30", ProtocolError, "first packet"},
	{client5, "10", ProtocolError, "only once"},
	{client5, "20", ProtocolError, "may not send CONNACK"},
	{client5, "90", ProtocolError, "may not send SUBACK"},
	{client5, "b0", ProtocolError, "may not send UNSUBACK"},
	{client5, "d0", ProtocolError, "may not send PINGRESP"},
	{server5, "82", ProtocolError, "may not send SUBSCRIBE"},
	{server311, "e0", ProtocolError, "may not send DISCONNECT"},
	{newClient, "11", MalformedPacket, "flags"},
	{client5, "42", MalformedPacket, "flags"},
	{client5, "60", MalformedPacket, "flags"},
	{client311, "6a", MalformedPacket, "flags"},
	{client5, "80", MalformedPacket, "flags"},
	{client5, "a0", MalformedPacket, "flags"},
	{client5, "e1", MalformedPacket, "flags"},
	{client311, "30 ffffffff", MalformedPacket, "four bytes"},
	{client5, "30 8400 'a ()", MalformedPacket, "shortest"},
	{client5, "c0 (00)", MalformedPacket, "no body"},
	{Decoder{Version: V5, MaxSize: 1 << 20}, "30 ffffff7f", PacketTooLarge, "limit is 1048576"},

	{newClient, "10 00", MalformedPacket, "protocol name is cut off"},
	{newClient, "10 ('HTTP 04 02 0000 ')", UnsupportedProtocolVersion, "protocol name"},
	{newClient, "10 ('MQTT 06 02 0000 ')", UnsupportedProtocolVersion, "level 6"},
	{newClient, "10 ('MQTT 85 02 0000 () ')", UnsupportedProtocolVersion, "level 133"},
	{newClient, "10 ('MQTT 03 02 0000 ')", UnsupportedProtocolVersion, "level 3"},
	{newClient, "10 ('MQIsdp 04 02 0000 ')", UnsupportedProtocolVersion, "level 4"},
	{newClient, "10 8d00 'MQTT 05 02 0000 () '", MalformedPacket, "shortest"},
	{newClient, "10 ('MQTT 04 03 0000 ')", MalformedPacket, "reserved flag"},
	{newClient, "10 ('MQTT 04 1c 0000 ' 'w ')", MalformedPacket, "will QoS must be 0, 1 or 2, not 3"},
	{newClient, "10 ('MQTT 04 08 0000 ')", MalformedPacket, "without a will"},
	{newClient, "10 ('MQTT 04 20 0000 ')", MalformedPacket, "without a will"},
	{newClient, "10 ('MQTT 04 04 0000 ')", MalformedPacket, "will topic is cut off"},
	{newClient, "10 ('MQTT 04 04 0000 ' 'a/# ')", TopicNameInvalid, "will topic"},
	{newClient, "10 ('MQTT 04 04 0000 ' ' ')", TopicNameInvalid, "will topic"},
	{newClient, "10 ('MQTT 04 40 0000 ' 'p)", MalformedPacket, "no user name"},
	{newClient, "10 ('MQTT 04 80 0000 ')", MalformedPacket, "user name is cut off"},
	{newClient, "10 ('MQTT 04 80 0000 ' 0001ff)", MalformedPacket, "user name is not UTF-8"},
	{newClient, "10 ('MQTT 04 02 0000 000100)", MalformedPacket, "client identifier"},
	{newClient, "10 ('MQTT 04 02 0000 ' 00)", MalformedPacket, "follow the last field"},
	{newClient, "10 ('MQTT 05 02 0000 (21 0000) ')", ProtocolError, "receive maximum is 0"},
	{newClient, "10 ('MQTT 05 02 0000 (27 00000000) ')", ProtocolError, "packet size is 0"},
	{newClient, "10 ('MQTT 05 02 0000 (16 'd) ')", ProtocolError, "no authentication method"},
	{newClient, "10 ('MQTT 05 02 0000 (17 02) ')", ProtocolError, "problem information is 2"},
	{newClient, "10 ('MQTT 05 02 0000 (19 02) ')", ProtocolError, "response information is 2"},
	{newClient, "10 ('MQTT 05 02 0000 (18 00000001) ')", MalformedPacket, "will delay"},
	{newClient, "10 ('MQTT 05 04 0000 () ' (23 0001) 'w ')", MalformedPacket, "topic alias"},
	{server311, "20 (02 00)", MalformedPacket, "reserved flag"},
	{server311, "20 (00 06)", ProtocolError, "return code 6"},
	{server5, "20 (01 87 ())", ProtocolError, "session present"},
	{server5, "20 (00 00 (24 02))", ProtocolError, "maximum QoS is 2"},

	{client311, "36 ('a 0001)", MalformedPacket, "QoS must be 0, 1 or 2, not 3"},
	{client311, "38 ('a)", MalformedPacket, "DUP"},
	{client311, "32 ('a 0000)", ProtocolError, "identifier is 0"},
	{client311, "32 ('a 01)", MalformedPacket, "identifier is cut off"},
	{client311, "30 (0005 61)", MalformedPacket, "topic is cut off"},
	{client311, "30 ('a/+)", TopicNameInvalid, "wildcard"},
	{client311, "30 ('#)", TopicNameInvalid, "wildcard"},
	{client311, "30 (')", ProtocolError, "topic is empty"},
	{client311, "30 (0002 6100)", MalformedPacket, "U+0000"},
	{client311, "30 (0003 eda080)", MalformedPacket, "not UTF-8"}, // a surrogate
	{client311, "30 (0002 c0af)", MalformedPacket, "not UTF-8"},   // an overlong form
	{client5, "30 (' ())", ProtocolError, "no topic alias"},
	{client5, "30 ('a)", MalformedPacket, "property length"},
	{client5, "30 ('a 8000)", MalformedPacket, "property length"},
	{client5, "30 ('a 05 0101)", MalformedPacket, "properties is cut off"},
	{client5, "30 ('a (02 0000) 0001)", MalformedPacket, "expiry is cut off"},
	{client5, "30 ('a (26 'k) 'v)", MalformedPacket, "user property is cut off"},
	{client5, "30 ('a (26 0001ff 'v))", MalformedPacket, "not UTF-8"},
	{client5, "30 ('a (03 0001ff))", MalformedPacket, "not UTF-8"},
	{client5, "30 ('a (7f 00))", MalformedPacket, "0x7F is unknown"},
	{client5, "30 ('a (11 00000000))", MalformedPacket, "not allowed"},
	{client5, "30 ('a (01 02))", ProtocolError, "payload format is 2"},
	{client5, "30 ('a (03 't 03 't))", ProtocolError, "repeated"},
	{client5, "30 ('a (08 'r/#))", ProtocolError, "response topic"},
	{client5, "30 ('a (23 0000))", TopicAliasInvalid, "alias is 0"},
	{client5, "30 ('a (0b 01))", ProtocolError, "only a server"},
	{client311, "40 (0000)", ProtocolError, "identifier is 0"},
	{client311, "40 (0001 00)", MalformedPacket, "follow the last field"},
	{client5, "40 (0001 05)", ProtocolError, "0x05"},
	{client5, "50 (0001 92)", ProtocolError, "0x92"},
	{client5, "62 (0001 80)", ProtocolError, "0x80"},
	{client5, "70 (0001 00 () 00)", MalformedPacket, "follow the last field"},

	{client311, "82 (0001)", ProtocolError, "at least one"},
	{client311, "82 (0000 'a 00)", ProtocolError, "identifier is 0"},
	{client311, "82 (0001 'a 03)", MalformedPacket, "reserved"},
	{client311, "82 (0001 'a 04)", MalformedPacket, "reserved"},
	{client5, "82 (0001 () 'a)", MalformedPacket, "options is cut off"},
	{client5, "82 (0001 () 'a 40)", MalformedPacket, "reserved"},
	{client5, "82 (0001 () 'a 03)", ProtocolError, "QoS must be 0, 1 or 2, not 3"},
	{client5, "82 (0001 () 'a 30)", ProtocolError, "retain handling"},
	{client5, "82 (0001 () '$share/g/a 04)", ProtocolError, "no local"},
	{client5, "82 (0001 (0b 00) 'a 00)", ProtocolError, "subscription identifier is 0"},
	{client5, "82 (0001 (0b 01 0b 02) 'a 00)", ProtocolError, "repeated"},
	{server311, "90 (0001 8f)", ProtocolError, "0x8F"},
	{server5, "90 (0001 () 03)", ProtocolError, "0x03"},
	{client5, "a2 (0001 ())", ProtocolError, "at least one"},
	{client5, "a2 (0001 () 0001ff)", MalformedPacket, "not UTF-8"},
	{server311, "b0 (0001 00)", MalformedPacket, "follow the last field"},

	{client311, "e0 (00)", MalformedPacket, "follow the last field"},
	{client5, "e0 (01)", ProtocolError, "0x01"},
	{server5, "e0 (00 (11 00000001))", ProtocolError, "only a client"},
	{client5, "f0 (18 ())", ProtocolError, "method is missing"},
	{client5, "f0 00", ProtocolError, "in this direction"},
	{server5, "f0 (19 (15 'm))", ProtocolError, "in this direction"},
}
