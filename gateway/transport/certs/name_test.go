package certs

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
	"testing"
)

func TestSubjectHasKeywordsAndKeepsItsFormerSpelling(t *testing.T) {
	t.Parallel()
	commonName := asn1.ObjectIdentifier{2, 5, 4, 3}
	subject := pkix.RDNSequence{
		{{Type: keywords["DC"], Value: "com"}},
		{{Type: keywords["UID"], Value: `u,7\`}},
		{{Type: commonName, Value: "bob,DC=org"}},
		{{Type: keywords["emailAddress"], Value: "bob@example.com"}},
	}
	raw, err := asn1.Marshal(subject)
	if err != nil {
		t.Fatal(err)
	}
	const rest = `=bob@example.com,CN=bob\,DC=org,UID=u\,7\\,DC=com`
	got := Spellings(nameOf(&x509.Certificate{RawSubject: raw}, "subject"))
	if want := []string{"emailAddress" + rest, "EMAILADDRESS" + rest, subject.String()}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	if got := Spellings("GN=Jo,SERIALNUMBER=12"); !slices.Contains(got, "GN=Jo,serialNumber=12") || !slices.Contains(got, "GIVENNAME=Jo,SERIALNUMBER=12") {
		t.Errorf("%q lacks the spelling of OpenSSL or RabbitMQ", got)
	}
	if got := Spellings(`CN=a\+c+UID=b,O=x`); !slices.Contains(got, `UID=b+CN=a\+c,O=x`) {
		t.Errorf("%q lacks the order of OpenSSL", got)
	}
	for _, name := range []string{"alice", "alice+bob", "alice+"} {
		if got := Spellings(name); len(got) != 1 {
			t.Errorf("%q", got)
		}
	}
}
