package server

import (
	"crypto/ed25519"
	"os"
	"path/filepath"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	amqp "github.com/rabbitmq/amqp091-go"
)

func TestTokenLogsInWithKeysFromAFile(t *testing.T) {
	t.Parallel()
	key, file := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), filepath.Join(t.TempDir(), "keys.json")
	public, _ := jose.JSONWebKey{Key: key.Public()}.MarshalJSON()
	if err := os.WriteFile(file, []byte(`{"keys": [`+string(public)+`]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	b := launch(t, Options{Config: configure(t, settings{"oauth.issuer": "us", "oauth.audience": "broker", "oauth.keys": file})})
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: key}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for audience, admitted := range map[string]bool{"broker": true, "shop": false} {
		token, err := jwt.Signed(signer).Claims(map[string]any{"iss": "us", "aud": audience, "sub": "a", "exp": inAMonth().Unix(), "scope": "broker.read:*/*"}).Serialize()
		if err != nil {
			t.Fatal(err)
		}
		conn, err := amqp.Dial("amqp://any:" + token + "@" + b.Addresses()["amqp"])
		if (err == nil) != admitted {
			t.Errorf("a token for %s: %v", audience, err)
		}
		if err == nil {
			conn.Close()
		}
	}
	b.awaitLogged("the token's audience")
}
