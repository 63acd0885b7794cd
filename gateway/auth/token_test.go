package auth

import (
	"encoding/base64"
	"testing"
)

func TestTokenIsRecognizedWhateverSpacesItsHeaderHas(t *testing.T) {
	t.Parallel()
	for header, want := range map[string]bool{`{"alg":"RS256"}`: true, "{\n  \"alg\": \"RS256\"\n}": true, "\r\n {\t}": true, "password": false} {
		if got := looksLikeToken(base64.RawURLEncoding.EncodeToString([]byte(header)) + ".e30.AA"); got != want {
			t.Errorf("%q: %t", header, got)
		}
	}
}
