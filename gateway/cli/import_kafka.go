package cli

import (
	"errors"
	"flag"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/polylog-broker/polylog/gateway/internal/importer"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

var kafkaImport = apiCall{
	name: "import kafka", arguments: "BROKERS", summary: "copy a Kafka's topics at their offsets, groups and ACLs", define: importKafka,
	about: `Copies topics with their settings and each committed record at the offset that it has, the groups'
offsets and the ACLs. BROKERS is HOST:PORT[,HOST:PORT]..., for TLS with ssl:// before it. The source is
only read. After Ctrl-C or a crash the same command goes on.

The topics can be read at once. They take other writers only after -finish.

` + needsSource,
}

func importKafka(fs *flag.FlagSet) apiAction {
	f := new(importFlags)
	k := &importer.Kafka{Job: &f.job}
	f.addTo(fs)
	f.addFollowing(fs, "topics")
	addPattern(fs, "topics", &k.Topics)
	addPattern(fs, "groups", &k.Groups)
	fs.StringVar(&k.Vhost, "vhost", topic.DefaultNamespace, "import into this `VHOST`")
	fs.BoolVar(&k.ACLs, "acls", true, "copy all ACLs")
	mechanism := fs.String("source-sasl", "SCRAM-SHA-512", "the `MECHANISM` for -source-user: PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512")
	return func(r *apiRequest) (err error) {
		const scheme = "ssl://"
		given := strings.ToLower(r.arguments[0])
		brokers := strings.ReplaceAll(given, scheme, "")
		if strings.ContainsAny(brokers, "@/") { // the text is not shown, because it may hold a password
			return errors.New("BROKERS is HOST:PORT[,HOST:PORT]..., for TLS with ssl:// before it; -source-user names a user")
		}
		k.Brokers = strings.FieldsFunc(brokers, func(c rune) bool { return c == ',' || c == ' ' })
		if len(k.Brokers) == 0 {
			return errors.New("BROKERS names no broker")
		}
		if k.TLS, err = f.source.tls(brokers != given, scheme); err != nil {
			return err
		}
		if f.source.user != "" {
			if k.SASL, err = kafkaLogin(r.Env, &f.source, *mechanism); err != nil {
				return err
			}
		}
		return f.run(r, "offsets", k.Run)
	}
}

func kafkaLogin(env Env, source *sourceFlags, mechanism string) (sasl.Mechanism, error) {
	password, err := source.password(env)
	switch strings.ToUpper(mechanism) {
	case "PLAIN":
		return plain.Auth{User: source.user, Pass: password}.AsMechanism(), err
	case "SCRAM-SHA-256":
		return scram.Auth{User: source.user, Pass: password}.AsSha256Mechanism(), err
	case "SCRAM-SHA-512":
		return scram.Auth{User: source.user, Pass: password}.AsSha512Mechanism(), err
	}
	return nil, fmt.Errorf("-source-sasl is PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512, not %s", word(mechanism))
}
