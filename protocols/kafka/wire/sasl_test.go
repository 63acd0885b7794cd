package wire

import (
	"strings"
	"testing"
)

var plainMessages = map[string][2]string{ // no user: it is refused
	"\x00ann\x00secret": {"ann", "secret"}, "ann\x00ann\x00secret": {"ann", "secret"}, "\x00ann\x00": {"ann", ""},
	"root\x00ann\x00secret": {}, "ann\x00secret": {}, "\x00ann\x00secret\x00": {}, "": {},
}

var bearerMessages = map[string]Bearer{ // no token: it is refused
	"n,,\x01auth=Bearer secret\x01\x01":                               {Token: "secret"},
	"n,a=a=2Cb,\x01host=h\x01auth=bearer secret\x01vhost=x=y\x01\x01": {Token: "secret", User: "a,b", Vhost: "x=y"},
	"n,,\x01auth=Basic secret\x01\x01":                                {},
	"n,,\x01auth=Bearer secret\x01":                                   {},
	"p=tls-unique,,\x01auth=Bearer secret\x01\x01":                    {},
	"n,ann,\x01auth=Bearer secret\x01\x01":                            {},
	"\x01":                                                            {},
}

func TestLoginMessagesAreReadOrRefusedWithoutQuotingThem(t *testing.T) {
	check := func(message string, right, refused bool, err error) {
		if !right || refused != (err != nil) || refused && strings.Contains(err.Error(), "secret") {
			t.Errorf("%q is read wrongly; the error is %v", message, err)
		}
	}
	for message, want := range plainMessages {
		user, password, err := ParsePlain([]byte(message))
		check(message, [2]string{user, password} == want, want[0] == "", err)
	}
	for message, want := range bearerMessages {
		got, err := ParseBearer([]byte(message))
		check(message, got == want, want.Token == "", err)
	}
}

// FuzzLoginMessages: no message makes a parser panic, and a secret that it returns is in the
// message.
func FuzzLoginMessages(f *testing.F) {
	for message := range plainMessages {
		f.Add(message)
	}
	for message := range bearerMessages {
		f.Add(message)
	}
	f.Fuzz(func(t *testing.T, message string) {
		if user, password, err := ParsePlain([]byte(message)); err == nil && !strings.HasSuffix(message, "\x00"+user+"\x00"+password) {
			t.Errorf("user %q, password %q", user, password)
		}
		if b, err := ParseBearer([]byte(message)); err == nil && (b.Token == "" || !strings.Contains(message, " "+b.Token+"\x01")) {
			t.Errorf("%+v", b)
		}
	})
}
