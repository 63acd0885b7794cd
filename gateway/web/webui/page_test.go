package webui

import (
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func get(path string, header ...string) *httptest.ResponseRecorder {
	mux := http.NewServeMux()
	Handle(mux, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "plain") }), nil)
	r, w := httptest.NewRequest(http.MethodGet, path, nil), httptest.NewRecorder()
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	mux.ServeHTTP(w, r)
	return w
}

func TestOnlyBrowsersGetThePage(t *testing.T) {
	for accept, isBrowser := range map[string]bool{
		"":    false,
		"*/*": false,
		"text/html, image/gif, image/jpeg, */*; q=0.2":                    false, // Java
		"text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8": true,
	} {
		w := get("/", "Accept", accept)
		if got := w.Body.String(); strings.Contains(got, "page/main.js") != isBrowser || (got == "plain") == isBrowser {
			t.Errorf("Accept %q got %q", accept, got)
		}
		if w.Header().Get("Vary") != "Accept" {
			t.Errorf("a cache may give the answer to Accept %q to others", accept)
		}
	}
}

func TestEveryFileHasItsTypeAndThePolicy(t *testing.T) {
	err := fs.WalkDir(files, "files", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		path := prefix + strings.TrimPrefix(name, "files/")
		w := get(path)
		if h := w.Header(); w.Code != http.StatusOK || h.Get("Content-Type") == "" || h.Get("Content-Security-Policy") != policy {
			t.Errorf("%s: %d, %v", path, w.Code, h)
		}
		if again := get(path, "If-None-Match", w.Header().Get("ETag")); again.Code != http.StatusNotModified {
			t.Errorf("%s is sent again to a browser that has it: %d", path, again.Code)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestNothingElseIsServed(t *testing.T) {
	for _, path := range []string{prefix, prefix + "views", prefix + "absent.js", prefix + "sso.json", prefix + "%2E%2E/page.go"} {
		if w := get(path); w.Code != http.StatusNotFound {
			t.Errorf("%s: %d", path, w.Code)
		}
	}
}

// A module in a cycle may run before the one that it imports, depending on which view opens first.
func TestNoModuleImportsItselfThroughOthers(t *testing.T) {
	imports := regexp.MustCompile(`from '(\.[^']+)'`)
	checked := map[string]bool{}
	var visit func(name string, chain []string)
	visit = func(name string, chain []string) {
		if slices.Contains(chain, name) {
			t.Fatalf("the imports form a cycle: %q", append(chain, name))
		}
		text, err := fs.ReadFile(files, name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range imports.FindAllSubmatch(text, -1) {
			if next := path.Join(path.Dir(name), string(m[1])); !checked[next] {
				visit(next, append(chain, name))
			}
		}
		checked[name] = true
	}
	visit("files/main.js", nil)
	if !checked["files/views/topic-head.js"] {
		t.Errorf("the imports lead only to %v", checked)
	}
}

func TestThePolicyAllowsOnlyTheProvidersOrigin(t *testing.T) {
	for endpoint, want := range map[string]string{
		"":                                "connect-src 'self' https://issuer.invalid;",
		"https://tokens.invalid:8443/a;b": "connect-src 'self' https://tokens.invalid:8443;",
		"https://*/token":                 "connect-src 'self';",
		"https://a.invalid;sandbox/token": "connect-src 'self';",
	} {
		s := SingleSignOn{Issuer: "https://issuer.invalid/realm", ClientID: "ui", Endpoints: Endpoints{Token: endpoint}}
		if got := s.policy(); !strings.Contains(got, want) {
			t.Errorf("%q: %s", endpoint, got)
		}
	}
}
