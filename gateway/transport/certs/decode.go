package certs

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"strings"

	"github.com/polylog-broker/polylog/internal/textfile"
)

var (
	errNotPEM  = errors.New("is not in PEM or DER format; convert PKCS #7, PKCS #12 and Java key stores first")
	errDamaged = errors.New("has a PEM block that is damaged or cut off")
	errBinary  = errors.New("has binary data outside its PEM blocks; convert each part to PEM in UTF-8 before you concatenate them")
)

const nameInDER = "\x06\x03\x55\x04"

// Decode returns all blocks of a PEM or DER file, and the lines outside them. Unlike pem.Decode, it
// fails instead of skipping a block. The error's text is meant to follow the file's name.
func Decode(raw []byte) (blocks []*pem.Block, outside []string, _ error) {
	if blocks := decodeDER(raw); blocks != nil {
		return blocks, nil, nil
	}
	text := string(textfile.ToUTF8(raw))
	if !strings.Contains(text, "-----BEGIN ") {
		return nil, nil, errNotPEM
	}
	// A part in another encoding than the first would be skipped. It leaves zeros, or loses dashes.
	isMixed := strings.Contains(text, "\x00") || strings.Count(text, "-") != bytes.Count(raw, []byte("-"))
	if isMixed || strings.Contains(text, nameInDER) {
		return nil, nil, errBinary
	}
	text = strings.ReplaceAll(text, "----------BEGIN ", "-----\n-----BEGIN ") // a concatenated part lacked its final newline
	var open []byte
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(strings.TrimPrefix(line, "\uFEFF")) // each concatenated part may have a mark
		switch begins, ends := strings.HasPrefix(line, "-----BEGIN "), strings.HasPrefix(line, "-----END "); {
		case line == "":
		case begins && open == nil:
			open = []byte(line + "\n")
		case strings.Contains(line, "-----BEGIN "):
			return nil, nil, errDamaged
		case ends:
			block, _ := pem.Decode(append(open, line...))
			if block == nil {
				return nil, nil, errDamaged
			}
			blocks, open = append(blocks, block), nil
		case open != nil:
			open = append(append(open, line...), '\n')
		default:
			outside = append(outside, line)
		}
	}
	if open != nil {
		return nil, nil, errDamaged
	}
	return blocks, outside, nil
}

// decodeDER returns the certificates, lists and keys of a DER file. It returns nil if the file has
// anything else.
func decodeDER(raw []byte) (blocks []*pem.Block) {
	for raw = bytes.TrimLeft(raw, "\r\n"); len(raw) > 0; raw = bytes.TrimLeft(raw, "\r\n") {
		var value asn1.RawValue
		raw, _ = asn1.Unmarshal(raw, &value) // after an error, the empty value has no type
		block := &pem.Block{Type: typeOfDER(value.FullBytes), Bytes: value.FullBytes}
		if block.Type == "" {
			return nil
		}
		blocks = append(blocks, block)
	}
	return blocks
}

func typeOfDER(der []byte) string {
	ok := func(_ any, err error) bool { return err == nil }
	switch {
	case ok(x509.ParseCertificate(der)):
		return "CERTIFICATE"
	case ok(x509.ParseRevocationList(der)):
		return crlType
	case ok(x509.ParsePKCS8PrivateKey(der)), ok(x509.ParsePKCS1PrivateKey(der)), ok(x509.ParseECPrivateKey(der)):
		return "PRIVATE KEY"
	}
	return ""
}
