package links

import (
	"crypto/x509"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/policy"
)

func TestURIsAreReadAsByRabbitMQ(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{ // user, password, address, vhost
		"amqp://":                      ",,,/",
		"amqp:/v":                      ",,,v",
		"amqp:///%2F":                  ",,,/",
		"amqp:///team@prod":            ",,,team@prod",
		"AMQPS://u:p@Host/":            "u,p,host:5671,/",
		"amqp://u@h:1":                 "u,guest,h:1,/",
		"amqp://u:@[::1]:1/a%20b":      "u,,[::1]:1,a b",
		"amqp://u%40x:p+%2F:@@h":       "u@x,p+/:@,h:5672,/",
		`amqp://u:^|{}[]<>" \é@h`:      `u,^|{}[]<>" \é,h:5672,/`,
		"amqp://u:p@h%61/v#note":       "u,p,ha:5672,v",
		"amqp://h/v@x":                 ",,h:5672,v@x",
		"amqp://u:p@h/team@prod":       "u,p,h:5672,team@prod",
		"amqps://u:p@h/v?password=a@b": "u,p,h:5671,v",
	} {
		u, err := parseURI(text, "amqp", "/")
		if got := fmt.Sprintf("%s,%s,%s,%s", u.user, u.password, u.address, u.vhost); got != want || err != nil {
			t.Errorf("%s is read as %s (%v), want %s", text, got, err, want)
		}
	}
}

func TestNoTypoRevealsAPassword(t *testing.T) {
	t.Parallel()
	typos := []string{"amqp://u:hush", "amqp://u:hush%40h", "amqp://u:x@hush/hush@h", "amqp:/u:hush://x@h", "amqps://h/v&password=hush", "amqp://h:1@u:hush"}
	typos = append(typos, "amqp://u:hush&password=x@h", "amqp://u:x@hush?password=x@h")
	for _, good := range []string{"amqp://u:hush@h", "amqps://u:hush@h:1/v?heartbeat=1"} {
		for i := range len(good) {
			typos = append(typos, good[:i]+good[i+1:])
			for _, c := range strings.Split(`/:@?#% ;\[`, "") {
				typos = append(typos, good[:i]+c+good[i:])
				if good[i] != ':' || i < len("amqps:") { // a login without its colon is a user name
					typos = append(typos, good[:i]+c+good[i+1:])
				}
			}
		}
	}
	for _, text := range typos {
		value, _ := json.Marshal(map[string]string{"src-uri": text, "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"})
		l := link{Parameter: policy.Parameter{Vhost: "/", Component: Shovel, Value: value}, kind: Shovel}
		l.plan, _, l.err = parse(l.Parameter)
		if shown := fmt.Sprint(l.err, l.describe(), unlisted(l.from.uris[0]), WithoutPasswords(value)); strings.Contains(shown, "hush") {
			t.Errorf("%s shows its password: %s", text, shown)
		}
	}
}

func TestACertificateErrorNamesItsRemedy(t *testing.T) {
	t.Parallel()
	for host, want := range map[string]string{"rabbit": "subjectAltName=DNS:rabbit", "127.0.0.1": "subjectAltName=IP:127.0.0.1"} {
		err := adviseOnCertificate(new(x509.Certificate).VerifyHostname(host))
		if text := fmt.Sprint(err); !strings.Contains(text, "no subject alternative name") || !strings.Contains(text, want) {
			t.Errorf("%s: %v", host, err)
		}
	}
}
