package cli

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/polylog-broker/polylog/gateway/importer/kafka"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

var kafkaImport = apiCall{
	name: "import kafka", arguments: "BROKERS", summary: "migrate topics, consumer groups and ACLs from Kafka, preserving offsets", define: importKafka,
	about: `Copies topics, their settings and committed records, consumer group offsets and ACLs. Records keep their
offsets. BROKERS is HOST:PORT[,HOST:PORT]..., prefixed with ssl:// for TLS. To resume after Ctrl-C
or a crash, run the same command again.

Imported topics are readable immediately, and writable after -finish. To allow a rollback, -follow -back then
forwards new records to Kafka, so groups can switch in either direction. Without -back, the source is only read.

` + needsSource,
}

func importKafka(fs *flag.FlagSet) apiAction {
	f := new(importFlags)
	k := &kafka.Kafka{Job: &f.job}
	f.addTo(fs)
	f.addFollowing(fs, "topics")
	addPattern(fs, "topics", &k.Topics)
	addPattern(fs, "groups", &k.Groups)
	fs.StringVar(&k.Vhost, "vhost", topic.DefaultNamespace, "import into this `VHOST`")
	fs.BoolVar(&k.ACLs, "acls", true, "copy all ACLs")
	fs.BoolVar(&k.Back, "back", false, "with -follow: forward new records and committed offsets of finished topics to the source")
	fs.BoolVar(&k.ClientsLogIn, "clients-log-in", false, "pass the gate although Polylog refuses anonymous clients, because they get logins when they migrate")
	fs.StringVar(&k.Metrics, "metrics", "", "with -follow: serve /metrics and /readyz at this `ADDRESS`")
	mechanism := fs.String("source-sasl", "SCRAM-SHA-512", "the SASL `MECHANISM` for -source-user: PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512")
	return func(r *apiRequest) (err error) {
		if k.Back && (k.Finish || !k.Follow && !k.DryRun) {
			return errors.New("-back needs -follow or -dry-run; run -finish as a separate command, without -back")
		}
		if k.Metrics != "" && !k.Follow && !k.DryRun {
			return errors.New("-metrics needs -follow")
		}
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
		if k.User = f.source.user; k.User != "" {
			if k.SASL, err = kafkaLogin(r.Env, &f.source, *mechanism); err != nil {
				return err
			}
		}
		return f.run(r, "offsets", k.Run)
	}
}

var importReopen = apiCall{
	name: "import reopen", arguments: "TOPIC", summary: "roll back a finished topic's producers to Kafka",
	about: `Makes a finished topic read-only, and waits until ` + "`polylog import kafka -follow -back`" + ` has forwarded all
its records to Kafka. The import then continues as before -finish. Stop the producers first, and restart
them on Kafka afterwards. The topic's offsets must be equal on both brokers.

After Ctrl-C, run the command again to resume, or run ` + "`polylog import end`" + ` to make the topic writable again.

` + needsAdministrator,
	define: func(fs *flag.FlagSet) apiAction {
		vhost := fs.String("vhost", topic.DefaultNamespace, "the `VHOST`")
		return func(r *apiRequest) error { return reopenImport(r, *vhost, r.arguments[0]) }
	},
}

// reopenPause lets the writes in progress finish before the topic's end offset is read.
const reopenPause = time.Second

func reopenImport(r *apiRequest, vhost, name string) error {
	for step := 0; ; step++ {
		var state importapi.Reopened
		answer, err := r.send(http.MethodPost, apiPath("polylog", "imports", vhost, "reopen"), importapi.Reopen{Name: name})
		if err == nil {
			err = json.Unmarshal(answer, &state)
		}
		if refused, ok := errors.AsType[*statusError](err); err != nil && (!ok || refused.status != http.StatusPreconditionFailed) {
			return err
		}
		if step == 0 {
			for _, text := range state.Warnings {
				fmt.Fprintln(r.Stderr, "warning:", printable.Line(text))
			}
		}
		if state.Done {
			return printLine(word(name)+" is imported again; start its producers at Kafka")(r.Stdout, nil)
		}
		if state.Waiting > 0 && step%10 == 0 {
			fmt.Fprintf(r.Stderr, "%s takes no writers here, and waits until -follow -back has written %s to Kafka\n",
				word(name), counted(int(state.Waiting), "record"))
		}
		select {
		case <-time.After(reopenPause):
		case <-r.ctx.Done():
			return errors.New("interrupted; run the same command again to resume, or `polylog import end` to make the topic writable again")
		}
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
