package server

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/config"
)

func TestWhatClientsWroteStaysTextInOneLineOfTheLog(t *testing.T) {
	t.Parallel()
	const name = "x\n2030-01-01\tERROR\r\x1b[2J\u009b2J\u202e\u2028"
	for _, format := range []string{"console", "json"} {
		var out strings.Builder
		log, err := NewLogger(config.Log{Level: "info", Format: format}, &out)
		if err != nil {
			t.Fatal(err)
		}
		log.With(zap.String("user", name)).Info(name+strings.Repeat("y", 1<<20)+": refused", zap.Error(errors.New(name)))
		line := strings.TrimSuffix(out.String(), "\n")
		if strings.ContainsAny(line, "\n\r\x1b\u009b\u202e\u2028") || strings.Contains(line, "\tERROR") ||
			len(line) > 2*messageMax || !strings.Contains(line, "y: refused") {
			t.Errorf("%s: %.5000q", format, line)
		}
		var fields struct{ User string }
		if err := json.Unmarshal([]byte(line), &fields); format == "json" && (err != nil || fields.User != name) {
			t.Errorf("the user is %q: %v", fields.User, err)
		}
	}
}
