package proxyprotocol

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"
)

const (
	signatureV1 = "PROXY "
	signatureV2 = "\r\n\r\n\x00\r\nQUIT\n"
	lineMax     = 107 // maximum length of a version 1 header, including its line ending

	commandLocal, commandProxy = 0x20, 0x21 // with the version 2 in the high bits
	tcpOverIPv4, tcpOverIPv6   = 0x11, 0x21
)

var errNoHeader = errors.New("the connection does not begin with a PROXY protocol header")

// readHeader reads a header of version 1 or 2, and nothing beyond it. It returns the client's
// address, or the zero value if the header names no TCP client, as in a proxy's health check.
func readHeader(r io.Reader) (netip.AddrPort, error) {
	// Check the first byte on its own, because a client without a header may be waiting for a
	// response.
	var first [1]byte
	if _, err := io.ReadFull(r, first[:]); err != nil {
		return netip.AddrPort{}, err
	}
	switch first[0] {
	case signatureV1[0]:
		return readV1(r)
	case signatureV2[0]:
		return readV2(r)
	}
	return netip.AddrPort{}, errNoHeader
}

func readV1(r io.Reader) (netip.AddrPort, error) {
	line := append(make([]byte, 0, lineMax), signatureV1[0])
	for !bytes.HasSuffix(line, []byte("\r\n")) {
		n := len(line)
		if n == lineMax {
			return netip.AddrPort{}, fmt.Errorf("its PROXY line is longer than %d bytes", lineMax)
		}
		line = line[:n+1]
		if _, err := io.ReadFull(r, line[n:]); err != nil {
			return netip.AddrPort{}, err
		}
		if n < len(signatureV1) && line[n] != signatureV1[n] {
			return netip.AddrPort{}, errNoHeader
		}
	}
	words := strings.Split(string(line[len(signatureV1):len(line)-2]), " ")
	if words[0] == "UNKNOWN" {
		return netip.AddrPort{}, nil
	}
	if len(words) == 5 {
		source, errSource := parseV1Address(words[0], words[1], words[3])
		_, errTarget := parseV1Address(words[0], words[2], words[4])
		if errSource == nil && errTarget == nil {
			return source, nil
		}
	}
	return netip.AddrPort{}, fmt.Errorf("its PROXY line %q is malformed", line)
}

func parseV1Address(family, host, port string) (netip.AddrPort, error) {
	switch {
	case family == "TCP4" && !strings.Contains(host, ":"):
		return netip.ParseAddrPort(host + ":" + port)
	case family == "TCP6" && !strings.Contains(host, "%"):
		return netip.ParseAddrPort("[" + host + "]:" + port)
	}
	return netip.AddrPort{}, errors.New("the address does not match the header's address family")
}

func readV2(r io.Reader) (source netip.AddrPort, err error) {
	head := [16]byte{signatureV2[0]}
	if _, err := io.ReadFull(r, head[1:]); err != nil {
		return source, err
	}
	command, family, length := head[12], head[13], int(binary.BigEndian.Uint16(head[14:]))
	size := 0 // size of one address
	switch {
	case string(head[:12]) != signatureV2:
		return source, errNoHeader
	case command == commandLocal:
	case command != commandProxy:
		return source, fmt.Errorf("its PROXY header has the unknown version or command %#x", command)
	case family == tcpOverIPv4:
		size = 4
	case family == tcpOverIPv6:
		size = 16
	}
	if size > 0 {
		block := make([]byte, 2*size+4) // source, target, and their ports
		if length < len(block) {
			return source, errors.New("its PROXY header is too short for its addresses")
		}
		if _, err := io.ReadFull(r, block); err != nil {
			return source, err
		}
		ip, _ := netip.AddrFromSlice(block[:size])
		source = netip.AddrPortFrom(ip, binary.BigEndian.Uint16(block[2*size:]))
		length -= len(block)
	}
	_, err = io.CopyN(io.Discard, r, int64(length)) // the broker needs none of the extensions
	return source, err
}
