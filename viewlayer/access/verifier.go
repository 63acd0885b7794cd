package access

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"hash"
)

// Mechanism names a kind of SCRAM.
type Mechanism string

// The mechanisms.
const (
	SCRAMSHA256 Mechanism = "SCRAM-SHA-256"
	SCRAMSHA512 Mechanism = "SCRAM-SHA-512"
)

// Mechanisms lists the supported SCRAM mechanisms.
var Mechanisms = []Mechanism{SCRAMSHA256, SCRAMSHA512}

// The bounds of a verifier's rounds are Kafka's. The lower is the least that RFC 7677 allows.
const (
	RoundsMin = 4096
	RoundsMax = 16384
)

// Hash returns the mechanism's hash function, or nil if the mechanism is unknown.
func (m Mechanism) Hash() func() hash.Hash {
	switch m {
	case SCRAMSHA256:
		return sha256.New
	case SCRAMSHA512:
		return sha512.New
	}
	return nil
}

// Verifier is what a server keeps of a password for SCRAM (RFC 5802, section 3).
type Verifier struct {
	Salt      []byte `json:"salt"`
	Rounds    int    `json:"rounds"`
	StoredKey []byte `json:"stored_key"`
	ServerKey []byte `json:"server_key"`
	// Derived marks a verifier that was made from the password of the user's hash.
	Derived bool `json:"derived,omitempty"`
}

// NewVerifier makes a verifier from the result of PBKDF2. The mechanism must be known.
func NewVerifier(m Mechanism, salt []byte, rounds int, saltedPassword []byte) Verifier {
	key := func(name string) []byte {
		mac := hmac.New(m.Hash(), saltedPassword)
		mac.Write([]byte(name))
		return mac.Sum(nil)
	}
	stored := m.Hash()()
	stored.Write(key("Client Key"))
	return Verifier{Salt: salt, Rounds: rounds, StoredKey: stored.Sum(nil), ServerKey: key("Server Key")}
}

func (v Verifier) check(m Mechanism) error {
	switch {
	case m.Hash() == nil:
		return invalid("the mechanism %s is unknown", quote(string(m)))
	case v.Rounds < RoundsMin || v.Rounds > RoundsMax:
		return invalid("a verifier has %d rounds; the allowed range is %d to %d", v.Rounds, RoundsMin, RoundsMax)
	case len(v.Salt) == 0 || len(v.Salt) > nameMax:
		return invalid("a salt has %d bytes; the allowed range is 1 to %d", len(v.Salt), nameMax)
	}
	return nil
}
