package kafka

import (
	"context"
	"crypto/tls"
	"fmt"
	"testing"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

func TestAnonymousRemoteClientsFailTheGate(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		address                          string
		needsLogin, clientsLogIn, passes bool
		tls                              *tls.Config
	}{
		{"::", true, false, false, nil}, {"::", true, true, true, nil}, {"::", false, false, true, nil}, {"127.0.0.1", true, false, true, nil},
		{"::", true, false, false, &tls.Config{}}, {"::", true, false, true, &tls.Config{Certificates: make([]tls.Certificate, 1)}},
	} {
		k := &Kafka{Job: &importer.Job{Warn: func(string) {}}, Back: true, ClientsLogIn: c.clientsLogIn, TLS: c.tls}
		k.Call = func(context.Context, string, string, []byte) ([]byte, error) {
			protocol := map[bool]string{false: "kafka", true: "kafka_tls"}[c.tls != nil]
			return fmt.Appendf(nil, `{"needs_login":%t,"listeners":[{"protocol":%q,"ip_address":%q}]}`, c.needsLogin, protocol, c.address), nil
		}
		err, row := k.checkLogins(t.Context()), importapi.Row{Name: "billing"}
		k.judgeGroup(&row)
		if err != nil || row.IsClear() != c.passes || !row.ForRollback().IsClear() {
			t.Errorf("%+v gives %+v (%v)", c, row, err)
		}
	}
}
