package proxyprotocol

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/iotest"
)

const (
	addressesV4 = "\xc0\x00\x02\x07" + "\x0a\x00\x00\x01" + "\x30\x39\x16\x28"
	zeros12     = "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
	addressesV6 = "\x20\x01\x0d\xb8" + zeros12 + "\xfd\x00\x00\x00" + zeros12 + "\x30\x39\x16\x28"
	noClient    = "invalid AddrPort"
)

var goodHeaders = map[string]string{
	"PROXY TCP4 192.0.2.7 10.0.0.1 12345 5672\r\n":  "192.0.2.7:12345",
	"PROXY TCP6 2001:db8::7 fd00::1 12345 5672\r\n": "[2001:db8::7]:12345",
	"PROXY UNKNOWN\r\n":                             noClient,
	"PROXY UNKNOWN anything may follow\r\n":         noClient,

	signatureV2 + "\x21\x11\x00\x0c" + addressesV4:                   "192.0.2.7:12345",
	signatureV2 + "\x21\x11\x00\x10" + addressesV4 + "\x04\x00\x01x": "192.0.2.7:12345",
	signatureV2 + "\x21\x21\x00\x24" + addressesV6:                   "[2001:db8::]:12345",
	signatureV2 + "\x20\x00\x00\x00":                                 noClient,
	signatureV2 + "\x20\x11\x00\x0c" + addressesV4:                   noClient,
}

func TestAHeaderIsReadInPiecesAndNoByteBehindIt(t *testing.T) {
	for header, want := range goodHeaders {
		in := strings.NewReader(header + "AMQP")
		client, err := readHeader(iotest.OneByteReader(in))
		if rest, _ := io.ReadAll(in); err != nil || client.String() != want || string(rest) != "AMQP" {
			t.Errorf("%q names %v (%v) and leaves %q, want %s", header, client, err, rest, want)
		}
		for n := range len(header) {
			if _, err := readHeader(strings.NewReader(header[:n])); err == nil {
				t.Errorf("%q is taken for a header", header[:n])
			}
		}
	}
}

func TestABadHeaderIsRefusedWithItsCause(t *testing.T) {
	for header, want := range map[string]string{
		"A":                                 "does not begin",
		"PO":                                "does not begin",
		"PROXY \r\n":                        "malformed",
		"PROXY " + strings.Repeat("x", 200): "longer than",

		"PROXY TCP4 192.0.2.7 10.0.0.1 12345\r\n":      "malformed",
		"PROXY TCP4 192.0.2.7 10.0.0.1 70000 5672\r\n": "malformed",
		"PROXY TCP4 [::1] 10.0.0.1 1 5672\r\n":         "malformed",
		"PROXY TCP6 192.0.2.7 ::1 1 5672\r\n":          "malformed",
		"PROXY TCP6 fe80::1%x ::1 1 5672\r\n":          "malformed",
		"PROXY UDP4 192.0.2.7 10.0.0.1 1 5672\r\n":     "malformed",

		"\r\nGET / HTTP/1.1\r\n":                       "does not begin",
		signatureV2 + "\x31\x11\x00\x0c" + addressesV4: "unknown version",
		signatureV2 + "\x21\x21\x00\x0c" + addressesV4: "too short",
	} {
		if _, err := readHeader(strings.NewReader(header)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", header, err, want)
		}
	}
}

func TestOnlyAProxyOnThisMachineHasLocalClients(t *testing.T) {
	for _, c := range []struct{ proxy, named, want string }{
		{"10.0.0.2:9", "127.0.0.1:7", "10.0.0.2:9"},
		{"10.0.0.2:9", "[::ffff:127.0.0.1]:7", "10.0.0.2:9"},
		{"10.0.0.2:9", "[::1]:7", "10.0.0.2:9"},
		{"127.0.0.2:9", "127.0.0.1:7", "127.0.0.1:7"},
		{"127.0.0.2:9", "[::ffff:192.0.2.7]:7", "192.0.2.7:7"},
	} {
		proxy := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.proxy))
		if got := clientAddress(proxy, netip.MustParseAddrPort(c.named)); got.String() != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func FuzzHeader(f *testing.F) {
	for header := range goodHeaders {
		f.Add([]byte(header))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		in := bytes.NewReader(input)
		client, err := readHeader(in)
		if err != nil {
			return
		}
		header := input[:len(input)-in.Len()]
		if again, err := readHeader(bytes.NewReader(header)); err != nil || again != client {
			t.Fatalf("%q names %v, but %v (%v) without the bytes behind it", header, client, again, err)
		}
	})
}
