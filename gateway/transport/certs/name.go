package certs

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"regexp"
	"slices"
	"strings"
)

// nameOf returns the part of a certificate that a value of tls.name_from selects. If there are
// several alternative names, it returns the first, as RabbitMQ does by default.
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

// subjectOf formats the subject according to RFC 4514. Subject.String sorts the attributes and
// keeps only the last common name, so it could format two different subjects identically.
func subjectOf(c *x509.Certificate) string {
	var names pkix.RDNSequence
	if _, err := asn1.Unmarshal(c.RawSubject, &names); err != nil {
		return ""
	}
	var written []string
	for _, name := range slices.Backward(names) {
		var attributes []string
		for _, a := range name {
			attributes = append(attributes, writeAttribute(a))
		}
		written = append(written, strings.Join(attributes, "+"))
	}
	return strings.Join(written, ",")
}

// keywords names the attributes that package pkix writes as a number with a hexadecimal value.
var keywords = map[string]asn1.ObjectIdentifier{
	"DC":           {0, 9, 2342, 19200300, 100, 1, 25},
	"UID":          {0, 9, 2342, 19200300, 100, 1, 1},
	"emailAddress": {1, 2, 840, 113549, 1, 9, 1},
	"SN":           {2, 5, 4, 4},
	"title":        {2, 5, 4, 12},
	"GN":           {2, 5, 4, 42},
}

// These are the keywords that other programs spell differently.
var (
	rabbitMQKeywords = map[string]string{"emailAddress": "EMAILADDRESS", "SN": "SURNAME", "title": "TITLE", "GN": "GIVENNAME"}
	openSSLKeywords  = map[string]string{"SERIALNUMBER": "serialNumber", "STREET": "street", "POSTALCODE": "postalCode"}
)

func writeAttribute(a pkix.AttributeTypeAndValue) string {
	_, isText := a.Value.(string)
	for keyword, id := range keywords {
		if isText && a.Type.Equal(id) {
			a.Type = asn1.ObjectIdentifier{2, 5, 4, 3} // package pkix escapes the value of a common name
			return keyword + strings.TrimPrefix(pkix.RDNSequence{{a}}.String(), "CN")
		}
	}
	return pkix.RDNSequence{{a}}.String()
}

var (
	attribute = regexp.MustCompile(`(?s)(?:\\.|[^\\,+])+`)
	set       = regexp.MustCompile(`(?s)(?:\\.|[^\\,])+`)
	escaped   = regexp.MustCompile(`(?s)\\(.)`)
)

// Spellings returns the names that a certificate's user may have, starting with the given one. A
// subject may also use RabbitMQ's or OpenSSL's keywords, or earlier releases' numeric form.
func Spellings(name string) []string {
	numbers := attribute.ReplaceAllStringFunc(name, func(a string) string {
		if keyword, value, found := strings.Cut(a, "="); found && keywords[keyword] != nil {
			return pkix.RDNSequence{{{Type: keywords[keyword], Value: escaped.ReplaceAllString(value, "$1")}}}.String()
		}
		return a
	})
	all := []string{name}
	openSSL := respell(name, openSSLKeywords)
	for _, spelled := range []string{respell(name, rabbitMQKeywords), openSSL, reverseSets(openSSL), numbers} {
		if !slices.Contains(all, spelled) {
			all = append(all, spelled)
		}
	}
	return all
}

func respell(subject string, spellings map[string]string) string {
	return attribute.ReplaceAllStringFunc(subject, func(a string) string {
		if keyword, value, found := strings.Cut(a, "="); found && spellings[keyword] != "" {
			return spellings[keyword] + "=" + value
		}
		return a
	})
}

// reverseSets reverses the attributes that are joined by "+", as OpenSSL prints them. Their order
// has no meaning.
func reverseSets(subject string) string {
	return set.ReplaceAllStringFunc(subject, func(s string) string {
		attributes := attribute.FindAllString(s, -1)
		if slices.ContainsFunc(attributes, func(a string) bool { return !strings.Contains(a, "=") }) || strings.Join(attributes, "+") != s {
			return s // the name is not a subject, but a common name or an address with a plus sign
		}
		slices.Reverse(attributes)
		return strings.Join(attributes, "+")
	})
}
