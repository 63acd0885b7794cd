// Package webui serves the web UI, which is embedded in the binary (docs/operate/web-ui.md).
//
// The UI is an ordinary client of the management API, so its files contain no broker data and need
// no authentication. They are served without a build step. Start with files/main.js.
package webui

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"fmt"
	"net/http"
	"path"
	"strings"
	"time"
)

//go:embed files
var files embed.FS

// prefix is the URL prefix of the web UI's scripts, styles and icon.
const prefix = "/page/"

// policy is the Content Security Policy. It restricts loads and requests to this broker, and
// forbids framing. Trusted Types makes the browser reject any assignment that parses a string as
// markup.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// contentTypes replaces the host's MIME table, whose entries could make a browser reject a module.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

// Handle serves the web UI to browsers at /, and its assets under /page/. Requests for / from other
// clients go to plain. sso may be nil.
func Handle(mux *http.ServeMux, plain http.Handler, sso func() SingleSignOn) {
	if sso == nil {
		sso = func() SingleSignOn { return SingleSignOn{} }
	}
	mux.HandleFunc("GET "+prefix+"sso.json", func(w http.ResponseWriter, r *http.Request) { sso().serve(w, r) })
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Vary", "Accept")
		// All browsers accept this type when navigating. text/html would also match some HTTP libraries.
		if strings.Contains(r.Header.Get("Accept"), "application/xhtml+xml") {
			serve(w, r, "index.html", sso().policy())
		} else {
			plain.ServeHTTP(w, r)
		}
	})
	mux.HandleFunc("GET "+prefix, func(w http.ResponseWriter, r *http.Request) {
		serve(w, r, strings.TrimPrefix(r.URL.Path, prefix), policy)
	})
}

func serve(w http.ResponseWriter, r *http.Request, name, policy string) {
	content, err := files.ReadFile("files/" + name)
	if err != nil {
		http.NotFound(w, r)
		return
	}
	h, sum := w.Header(), sha256.Sum256(append(content, policy...)) // the ETag covers the policy, because a cache stores that header too
	h.Set("Content-Type", contentTypes[path.Ext(name)])
	h.Set("Content-Security-Policy", policy)
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("X-Content-Type-Options", "nosniff")
	// Always revalidate, so that a browser never mixes files from two releases.
	h.Set("Cache-Control", "no-cache")
	h.Set("ETag", fmt.Sprintf(`"%x"`, sum[:12]))
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
}
