package cli

import (
	"flag"
	"net/http"
	"strings"

	"github.com/polylog-broker/polylog/gateway/importer/schemas"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

var schemasImport = apiCall{
	name: "import schemas", arguments: "URL", summary: "migrate a schema registry, preserving schema IDs", define: importSchemas,
	about: `Copies subjects, versions and compatibility levels from the registry at URL, such as http://USER@HOST:8081.
Schemas keep their IDs and GUIDs, because records refer to them. Run it before registering any schema in
Polylog, and again to copy newer schemas. The source is only read.

` + needsSource,
}

func importSchemas(fs *flag.FlagSet) apiAction {
	f := new(importFlags)
	s := &schemas.Schemas{Job: &f.job}
	f.addTo(fs)
	fs.StringVar(&s.Vhost, "vhost", topic.DefaultNamespace, "import into this `VHOST`")
	return func(r *apiRequest) error {
		at, password, err := f.source.login(r.Env, r.arguments[0], "http", "8081", "443")
		if err != nil {
			return err
		}
		secure, err := f.source.tls(at.Scheme == "https", "https://")
		if err != nil {
			return err
		}
		s.URL, s.User, s.Password = strings.TrimSuffix(at.String(), "/"), f.source.user, password
		s.Client = &http.Client{Transport: &http.Transport{TLSClientConfig: secure}}
		defer s.Client.CloseIdleConnections()
		return f.run(r, "versions", s.Run)
	}
}
