package auth

import (
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"hash"
	"strconv"
	"strings"

	"golang.org/x/crypto/bcrypt"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// The values of access.User.Algorithm. The first three are RabbitMQ's.
const (
	RabbitSHA256 = "rabbit_password_hashing_sha256"
	RabbitSHA512 = "rabbit_password_hashing_sha512"
	RabbitMD5    = "rabbit_password_hashing_md5"
	Mosquitto    = "mosquitto" // $6$salt$hash or $7$rounds$salt$hash
	Bcrypt       = "bcrypt"
)

const (
	// PasswordMax is the maximum length of a new password, in bytes.
	PasswordMax = 1024

	rabbitSaltBytes = 4
	// These limits on a hash's cost keep one imported user from occupying a CPU for seconds.
	mosquittoRoundsMax = 500_000
	bcryptCostMax      = 14
)

var rabbitHashes = map[string]func() hash.Hash{RabbitSHA256: sha256.New, RabbitSHA512: sha512.New, RabbitMD5: md5.New}

// Password is the stored form of a password. The zero value matches no password.
type Password struct {
	hash, algorithm string
	verifiers       map[access.Mechanism]access.Verifier
}

// NewPassword hashes a password as RabbitMQ does, so that an export loads there, and derives both
// SCRAM verifiers. The error is an *access.InvalidError.
func NewPassword(password string) (Password, error) {
	switch {
	case password == "":
		return Password{}, nil
	case len(password) > PasswordMax:
		return Password{}, &access.InvalidError{Reason: fmt.Sprintf("a password must have at most %d bytes", PasswordMax)}
	}
	return Password{rabbitHash(sha256.New, randomBytes(rabbitSaltBytes), password), RabbitSHA256, deriveVerifiers(password)}, nil
}

// ParseHash validates a hash from another broker. If no algorithm is given, it is inferred from the
// hash's form, and base64 means RabbitMQ's SHA-256. The error is an *access.InvalidError.
func ParseHash(hashed, algorithm string) (Password, error) {
	switch {
	case hashed == "":
		return Password{}, nil
	case algorithm != "":
	case strings.HasPrefix(hashed, "$2"):
		algorithm = Bcrypt
	case strings.HasPrefix(hashed, "$"):
		algorithm = Mosquitto
	default:
		algorithm = RabbitSHA256
	}
	if _, err := readHash(hashed, algorithm); err != nil {
		return Password{}, &access.InvalidError{Reason: err.Error()}
	}
	return Password{hash: hashed, algorithm: algorithm}, nil
}

// Set stores the password in a user. A user who already has this hash keeps its verifiers.
func (p Password) Set(u *access.User) {
	if p.hash == "" || u.Hash != p.hash || u.Algorithm != p.algorithm {
		u.Hash, u.Algorithm, u.Verifiers = p.hash, p.algorithm, p.verifiers
	}
}

// secret checks passwords against a stored form.
type secret struct {
	matches func(password string) bool
	slow    bool // the check is slow enough to wait for a CPU and to have its result cached
}

// secretOf returns the password check for a stored user. It uses the user's hash, or else any of
// its verifiers.
func secretOf(u access.User) secret {
	if s, err := readHash(u.Hash, u.Algorithm); err == nil {
		return s
	}
	return secret{slow: len(u.Verifiers) > 0, matches: func(password string) (matches bool) {
		for m, v := range u.Verifiers { // each mechanism may have a password of its own
			matches = m.Hash() != nil && equal(deriveVerifier(m, password, v.Salt, v.Rounds).StoredKey, v.StoredKey) || matches
		}
		return matches
	}}
}

// readHash parses a hash. Its errors do not quote the hash, which may be a password by mistake.
func readHash(hashed, algorithm string) (secret, error) {
	switch algorithm {
	case Mosquitto:
		return readMosquittoHash(hashed)
	case Bcrypt:
		if cost, err := bcrypt.Cost([]byte(hashed)); err != nil || cost > bcryptCostMax {
			return secret{}, fmt.Errorf("the hash must be a bcrypt hash with a cost of at most %d", bcryptCostMax)
		}
		return secret{slow: true, matches: func(password string) bool {
			return bcrypt.CompareHashAndPassword([]byte(hashed), []byte(password)) == nil
		}}, nil
	}
	h := rabbitHashes[algorithm]
	if h == nil {
		return secret{}, fmt.Errorf("the hashing algorithm %.64q is unknown; use %s, %s, %s, %s or %s",
			algorithm, RabbitSHA256, RabbitSHA512, RabbitMD5, Mosquitto, Bcrypt)
	}
	raw, err := base64.StdEncoding.DecodeString(hashed)
	if size := rabbitSaltBytes + h().Size(); err != nil || len(raw) != size {
		return secret{}, fmt.Errorf("a %s hash must be %d bytes, encoded in base64", algorithm, size)
	}
	salt, sum := raw[:rabbitSaltBytes], raw[rabbitSaltBytes:]
	return secret{matches: func(password string) bool { return equal(hashOf(h, string(salt), password), sum) }}, nil
}

func readMosquittoHash(hashed string) (secret, error) {
	wrong := fmt.Errorf("a hash of Mosquitto is $6$salt$hash, or $7$rounds$salt$hash with at most %d rounds", mosquittoRoundsMax)
	parts := strings.Split(hashed, "$")
	if len(parts) < 4 || parts[0] != "" {
		return secret{}, wrong
	}
	salt, saltErr := base64.StdEncoding.DecodeString(parts[len(parts)-2])
	sum, sumErr := base64.StdEncoding.DecodeString(parts[len(parts)-1])
	rounds, _ := strconv.Atoi(parts[2])
	switch {
	case saltErr != nil || sumErr != nil || len(sum) != sha512.Size:
	case parts[1] == "6" && len(parts) == 4:
		return secret{matches: func(password string) bool { return equal(hashOf(sha512.New, password, string(salt)), sum) }}, nil
	case parts[1] == "7" && len(parts) == 5 && rounds > 0 && rounds <= mosquittoRoundsMax:
		return secret{slow: true, matches: func(password string) bool { return equal(stretch(sha512.New, password, salt, rounds), sum) }}, nil
	}
	return secret{}, wrong
}

func rabbitHash(h func() hash.Hash, salt []byte, password string) string {
	return base64.StdEncoding.EncodeToString(append(salt, hashOf(h, string(salt), password)...))
}

func hashOf(h func() hash.Hash, first, second string) []byte {
	sum := h()
	sum.Write([]byte(first + second))
	return sum.Sum(nil)
}

// stretch computes PBKDF2. FIPS mode refuses short salts, and the result then matches no password.
func stretch(h func() hash.Hash, password string, salt []byte, rounds int) []byte {
	key, err := pbkdf2.Key(h, password, salt, rounds, h().Size())
	if err != nil {
		return randomBytes(h().Size())
	}
	return key
}

func deriveVerifier(m access.Mechanism, password string, salt []byte, rounds int) access.Verifier {
	v := access.NewVerifier(m, salt, rounds, stretch(m.Hash(), password, salt, rounds))
	v.Derived = true
	return v
}

func deriveVerifiers(password string) map[access.Mechanism]access.Verifier {
	verifiers := map[access.Mechanism]access.Verifier{}
	for _, m := range access.Mechanisms {
		verifiers[m] = deriveVerifier(m, password, randomBytes(sha256.Size), access.RoundsMin)
	}
	return verifiers
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.Read(b) // crypto/rand does not fail
	return b
}

func equal(a, b []byte) bool { return subtle.ConstantTimeCompare(a, b) == 1 }
