package certs

import (
	"cmp"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"regexp"
	"slices"
)

const crlType = "X509 CRL"

var (
	oidDelta             = asn1.ObjectIdentifier{2, 5, 29, 27}
	oidDistributionPoint = asn1.ObjectIdentifier{2, 5, 29, 28}

	// notAComment matches binary data, bare base64, a broken marker, and a web server's error page.
	notAComment = regexp.MustCompile(`[\x01-\x08\x0e-\x1f]|^[A-Za-z0-9+/=]{64,}$|^-+ ?(BEG|END)|^[<{]`)
)

// crl is a revocation list with a verified signature.
type crl struct {
	*x509.RevocationList
	signers []*x509.Certificate
	series  series
}

// series identifies the lists that supersede each other (RFC 5280, 5.2.3).
type series struct {
	issuer, key, distributionPoint string
	isDelta                        bool
}

// lists returns the revocation lists in a file. It fails if an unparsed part of the file could be
// another list.
func (f File) lists(text []byte) (all []*x509.RevocationList, _ error) {
	blocks, outside, err := Decode(text)
	if err == errNotPEM {
		blocks = []*pem.Block{{Type: crlType, Bytes: text}} // the parser will report what is wrong
	} else if err != nil {
		return nil, f.errorf("%w", err)
	}
	if slices.ContainsFunc(outside, notAComment.MatchString) {
		return nil, f.errorf("has data outside its PEM blocks, such as a list in another format or a failed download")
	}
	for _, block := range blocks {
		if block.Type == "CERTIFICATE" { // one file can hold both the CAs and their lists
			continue
		}
		list, err := x509.ParseRevocationList(block.Bytes)
		if err != nil {
			return nil, f.errorf("is not a version 2 CRL in PEM or DER format (OpenSSL needs its setting crlnumber): %w", err)
		}
		if len(list.Raw) != len(block.Bytes) {
			return nil, f.errorf("has data after a CRL, such as a failed download")
		}
		all = append(all, list)
	}
	if all == nil {
		return nil, f.errorf("holds no CRL")
	}
	return all, nil
}

func hasSigned(ca *x509.Certificate, list *x509.RevocationList) bool {
	return ca.CheckSignature(list.SignatureAlgorithm, list.RawTBSRevocationList, list.Signature) == nil
}

// verifyList returns the verified list, or nil if none of the CAs has signed it.
func verifyList(list *x509.RevocationList, authorities []*x509.Certificate) *crl {
	signers := slices.DeleteFunc(slices.Clone(authorities), func(ca *x509.Certificate) bool { return !hasSigned(ca, list) })
	if len(signers) == 0 {
		return nil
	}
	s := series{issuer: string(list.RawIssuer), key: string(signers[0].RawSubjectPublicKeyInfo)}
	for _, e := range list.Extensions {
		if e.Id.Equal(oidDistributionPoint) {
			s.distributionPoint = string(e.Value)
		}
		s.isDelta = s.isDelta || e.Id.Equal(oidDelta)
	}
	return &crl{list, signers, s}
}

// isNewerThan orders lists by number and then by date, because some CAs do not number their lists.
// Within the same second, the longer list counts as newer. other may be nil.
func (l *crl) isNewerThan(other *crl) bool {
	if other == nil {
		return true
	}
	byNumber := 0
	if l.Number != nil && other.Number != nil {
		byNumber = l.Number.Cmp(other.Number)
	}
	return cmp.Or(byNumber, l.ThisUpdate.Compare(other.ThisUpdate), len(l.RevokedCertificateEntries)-len(other.RevokedCertificateEntries)) > 0
}
