package auth

import (
	"crypto/hmac"
	"crypto/subtle"
	"encoding/base64"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// transcript is the first round of a SCRAM exchange.
type transcript struct {
	mechanism                access.Mechanism
	verifier                 access.Verifier
	clientFirst, serverFirst string
}

// finishRepeatedNonce answers a final message that has the client's nonce twice, if its proof is
// right. librdkafka before 2.6.1 sends such a message. Kafka accepts it, and the SCRAM library does
// not. The proof still covers the server's nonce, so it cannot be replayed.
func (t *transcript) finishRepeatedNonce(final string) (answer string, ok bool) {
	bare, isPlain := strings.CutPrefix(t.clientFirst, "n,,")
	_, own, _ := strings.Cut(bare, ",r=")
	both, _, _ := strings.Cut(strings.TrimPrefix(t.serverFirst, "r="), ",")
	withoutProof := "c=biws,r=" + own + both
	encoded, repeats := strings.CutPrefix(final, withoutProof+",p=")
	key, err := base64.StdEncoding.DecodeString(encoded)
	if !isPlain || !repeats || err != nil || len(key) != len(t.verifier.StoredKey) {
		return "", false
	}
	sign := func(key []byte) []byte {
		mac := hmac.New(t.mechanism.Hash(), key)
		mac.Write([]byte(bare + "," + t.serverFirst + "," + withoutProof))
		return mac.Sum(nil)
	}
	subtle.XORBytes(key, key, sign(t.verifier.StoredKey)) // the proof becomes the client's key
	stored := t.mechanism.Hash()()
	stored.Write(key)
	if !hmac.Equal(stored.Sum(nil), t.verifier.StoredKey) {
		return "", false
	}
	return "v=" + base64.StdEncoding.EncodeToString(sign(t.verifier.ServerKey)), true
}
