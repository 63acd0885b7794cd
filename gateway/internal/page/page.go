// Package page serves the web page, which is embedded in the binary (docs/page.md).
//
// The page is a client of the management API like any other, so its files need no login and hold
// nothing about the broker. They are served as they are written: start at files/main.js.
package page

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

// prefix begins the paths of the page's scripts, styles and icon.
const prefix = "/page/"

// policy lets the page load and call nothing but this broker, and lets no other page frame it. With
// Trusted Types the browser also refuses every assignment that would parse a text as markup.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// contentTypes does not depend on the machine's table, by which a browser might refuse a module.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

// Handle serves the page at / to browsers, and its files below /page/. Other clients that ask for /
// are answered by plain.
func Handle(mux *http.ServeMux, plain http.Handler) {
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Vary", "Accept")
		// All browsers name this type when they open a page. Some libraries name text/html.
		if strings.Contains(r.Header.Get("Accept"), "application/xhtml+xml") {
			serve(w, r, "index.html")
		} else {
			plain.ServeHTTP(w, r)
		}
	})
	mux.HandleFunc("GET "+prefix, func(w http.ResponseWriter, r *http.Request) {
		serve(w, r, strings.TrimPrefix(r.URL.Path, prefix))
	})
}

func serve(w http.ResponseWriter, r *http.Request, name string) {
	content, err := files.ReadFile("files/" + name)
	if err != nil {
		http.NotFound(w, r)
		return
	}
	h, sum := w.Header(), sha256.Sum256(content)
	h.Set("Content-Type", contentTypes[path.Ext(name)])
	h.Set("Content-Security-Policy", policy)
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("X-Content-Type-Options", "nosniff")
	// The browser asks each time, so that it never mixes the files of two releases.
	h.Set("Cache-Control", "no-cache")
	h.Set("ETag", fmt.Sprintf(`"%x"`, sum[:12]))
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
}
