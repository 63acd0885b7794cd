package cli

import (
	"errors"
	"flag"

	"github.com/polylog-broker/polylog/gateway/importer/mosquitto"
	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

var mosquittoImport = apiCall{
	name: "import mosquitto", arguments: "[URL]", summary: "migrate retained messages, passwords, ACLs and bridges from Mosquitto", define: importMosquitto,
	about: `Copies retained messages from the broker at URL, such as mqtt://USER@HOST:1883, and imports the -passwords
and -acl files. All three are optional. A retained message replaces a previously imported one, and the
ACL file replaces the vhost's rules. The source is only read. With -config, each bridge connection
in mosquitto.conf becomes a paused link.

` + needsSource,
}

func importMosquitto(fs *flag.FlagSet) apiAction {
	f := new(importFlags)
	m := &mosquitto.Mosquitto{Job: &f.job}
	f.addTo(fs)
	fs.StringVar(&m.Vhost, "vhost", topic.DefaultNamespace, "import into this `VHOST`")
	passwords, acl := fs.String("passwords", "", "Mosquitto's password `FILE`"), fs.String("acl", "", "Mosquitto's ACL `FILE`")
	config := fs.String("config", "", "Mosquitto's configuration `FILE`, for its bridges")
	dynamic := fs.String("dynamic-security", "", "Mosquitto's dynamic security `FILE`, instead of -passwords and -acl")
	fs.Func("filter", "only the retained messages that match this MQTT `FILTER` (default #); may be repeated", func(filter string) error {
		m.Filters = append(m.Filters, filter)
		return nil
	})
	return func(r *apiRequest) (err error) {
		if r.arguments[0]+*passwords+*acl+*dynamic+*config == "" {
			return errors.New("give a URL, -passwords, -acl, -config or -dynamic-security")
		}
		if *dynamic != "" && *passwords+*acl != "" {
			return errors.New("-dynamic-security takes the place of -passwords and -acl")
		}
		for into, file := range map[*[]byte]string{&m.Passwords: *passwords, &m.ACL: *acl, &m.DynamicSecurity: *dynamic, &m.Config: *config} {
			if file != "" {
				text, err := r.readText(file, polylog.MosquittoFileMax)
				*into = append([]byte{}, text...)
				if err != nil {
					return err
				}
			}
		}
		if m.Filters == nil {
			m.Filters = []string{"#"}
		}
		if r.arguments[0] != "" {
			at, password, err := f.source.login(r.Env, r.arguments[0], "mqtt", "1883", "8883")
			if err != nil {
				return err
			}
			m.Address, m.User, m.Password = at.Host, f.source.user, password
			if m.TLS, err = f.source.tls(at.Scheme == "mqtts", "mqtts://"); err != nil {
				return err
			}
		}
		return f.run(r, "retained messages", m.Run)
	}
}
