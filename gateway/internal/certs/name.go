package certs

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
)

// nameOf returns the part of a certificate that a value of tls.name_from selects. Of several
// alternative names it returns the first, as RabbitMQ does by default.
func nameOf(c *x509.Certificate, from string) string {
	switch {
	case from == "common_name":
		return c.Subject.CommonName
	case from == "subject":
		return subjectOf(c)
	case from == "dns" && len(c.DNSNames) > 0:
		return c.DNSNames[0]
	case from == "email" && len(c.EmailAddresses) > 0:
		return c.EmailAddresses[0]
	case from == "uri" && len(c.URIs) > 0:
		return c.URIs[0].String()
	}
	return ""
}

// subjectOf writes the subject as RFC 4514 does. Subject.String sorts the attributes and keeps
// only the last common name, so two different subjects could come out the same.
func subjectOf(c *x509.Certificate) string {
	var names pkix.RDNSequence
	if _, err := asn1.Unmarshal(c.RawSubject, &names); err != nil {
		return ""
	}
	return names.String()
}
