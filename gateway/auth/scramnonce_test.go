package auth

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

func TestARepeatedNonceNeedsTheRightProofForThisExchange(t *testing.T) {
	mac := func(key []byte, text string) []byte {
		m := hmac.New(sha256.New, key)
		m.Write([]byte(text))
		return m.Sum(nil)
	}
	first := transcript{
		access.SCRAMSHA256, access.NewVerifier(access.SCRAMSHA256, nil, access.RoundsMin, []byte("right")),
		"n,,n=ann,r=client", "r=clientserver,s=c2FsdA==,i=4096",
	}
	for _, c := range []struct {
		salted, nonce string
		want          bool
	}{{"right", "clientclientserver", true}, {"wrong", "clientclientserver", false}, {"right", "clientclientearlier", false}} {
		final, proof := "c=biws,r="+c.nonce, mac([]byte(c.salted), "Client Key")
		stored, signed := sha256.Sum256(proof), "n=ann,r=client,"+first.serverFirst+","+final
		subtle.XORBytes(proof, proof, mac(stored[:], signed))
		answer, ok := first.finishRepeatedNonce(final + ",p=" + base64.StdEncoding.EncodeToString(proof))
		if ok != c.want || ok && answer != "v="+base64.StdEncoding.EncodeToString(mac(first.verifier.ServerKey, signed)) {
			t.Errorf("%+v: %q, %v", c, answer, ok)
		}
	}
}
