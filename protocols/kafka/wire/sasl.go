package wire

import (
	"errors"
	"strings"
)

// The errors of these parsers never quote the message, which holds a secret.

// ParsePlain reads the one message of SASL PLAIN (RFC 4616).
func ParsePlain(message []byte) (user, password string, err error) {
	fields := strings.SplitN(string(message), "\x00", 4)
	switch {
	case len(fields) != 3:
		return "", "", errors.New("a PLAIN message must have three fields, separated by NUL")
	case fields[0] != "" && fields[0] != fields[1]:
		return "", "", errors.New("the authorization id must be empty or the user's name")
	}
	return fields[1], fields[2], nil
}

// Bearer is the first message of SASL OAUTHBEARER.
type Bearer struct {
	Token string
	User  string // the authorization id; may be empty
	Vhost string // the extension "vhost" (KIP-342); may be empty
}

// ParseBearer reads the first message of SASL OAUTHBEARER (RFC 7628, 3.1). It ignores unknown keys.
func ParseBearer(message []byte) (b Bearer, err error) {
	header, pairs, _ := strings.Cut(string(message), "\x01")
	pairs, ended := strings.CutSuffix(pairs, "\x01\x01")
	gs2 := strings.SplitN(header, ",", 4)
	if !ended || len(gs2) != 3 || gs2[0] != "n" && gs2[0] != "y" || gs2[2] != "" {
		return b, errors.New("the OAUTHBEARER message does not have the form of RFC 7628")
	}
	user, named := strings.CutPrefix(gs2[1], "a=")
	if !named && user != "" {
		return b, errors.New("the authorization id of the OAUTHBEARER message does not begin with a=")
	}
	b.User = saslName.Replace(user)
	for pair := range strings.SplitSeq(pairs, "\x01") {
		switch key, value, _ := strings.Cut(pair, "="); key {
		case "auth":
			if scheme, token, _ := strings.Cut(value, " "); strings.EqualFold(scheme, "Bearer") {
				b.Token = strings.TrimLeft(token, " ")
			}
		case "vhost":
			b.Vhost = value
		}
	}
	if b.Token == "" {
		return Bearer{}, errors.New("the OAUTHBEARER message has no bearer token")
	}
	return b, nil
}

// saslName undoes the escapes of a name in a GS2 header (RFC 5801, 4).
var saslName = strings.NewReplacer("=2C", ",", "=3D", "=")
