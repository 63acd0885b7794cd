package httpserver

import (
	"io"
	"net/http"
	"net/http/pprof"
	"os"
	"strings"

	"github.com/polylog-broker/polylog/internal/printable"
)

func handleProfiles(mux *http.ServeMux) {
	for name, serve := range map[string]http.HandlerFunc{
		"": pprof.Index, "cmdline": serveCommandLine, "profile": pprof.Profile, "symbol": pprof.Symbol, "trace": pprof.Trace,
	} {
		mux.Handle("GET /debug/pprof/"+name, bounded(profileTimeout, serve))
	}
}

func serveCommandLine(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	io.WriteString(w, commandLine(os.Args)) // it fails only if the client is gone
}

// commandLine joins the arguments as pprof.Cmdline does. It hides the value of every KEY=VALUE,
// because --set may give a secret.
func commandLine(args []string) string {
	shown := make([]string, len(args))
	for i, arg := range args {
		if key, _, hasValue := strings.Cut(arg, "="); hasValue {
			arg = key + "=" + printable.Hidden
		}
		shown[i] = arg
	}
	return strings.Join(shown, "\x00")
}
