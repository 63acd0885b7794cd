package cli

import (
	"flag"
	"os"
	"strings"

	"github.com/polylog-broker/polylog/gateway/config"
)

// settings are the flags that set configuration keys, in the order in which they were typed.
type settings struct {
	file  string
	flags []config.Override
}

// settingFlags are the keys that have a flag of their own.
var settingFlags = []struct{ name, key, usage string }{
	{"data", "data", "store data in `DIR`"},
	{"amqp", "amqp.listen", "listen for AMQP on `ADDR`, such as :5672; \"\" disables it"},
	{"kafka", "kafka.listen", "listen for Kafka on `ADDR`, such as 127.0.0.1:9092; \"\" disables it"},
	{"mqtt", "mqtt.listen", "listen for MQTT on `ADDR`, such as :1883; \"\" disables it"},
	{"websocket", "websocket.listen", "listen for MQTT over WebSocket on `ADDR`, such as 127.0.0.1:8083"},
	{"node", "node", "this node's `NAME`, which must be unique in a cluster"},
	{"cluster", "cluster.listen", "run as a cluster node, and listen for other nodes on `ADDR`"},
	{"seeds", "cluster.seeds", "the comma-separated `ADDRS` of the initial cluster nodes"},
	{"http", "http.listen", "serve the web UI, HTTP API, metrics and health checks on `ADDR`, such as 127.0.0.1:15672; \"\" disables them"},
}

// addTo adds the flags that set keys.
func (s *settings) addTo(fs *flag.FlagSet) {
	s.addGeneralTo(fs)
	for _, f := range settingFlags {
		fs.Func(f.name, f.usage, func(value string) error {
			s.flags = append(s.flags, config.Override{Key: f.key, Value: value, From: "--" + f.name})
			return nil
		})
	}
}

// addGeneralTo adds the two flags that can set any key.
func (s *settings) addGeneralTo(fs *flag.FlagSet) {
	fs.StringVar(&s.file, "config", "", "read the configuration from `FILE`")
	fs.Func("set", "override a setting as `KEY=VALUE`, such as sync.policy=interval; may be repeated", func(text string) error {
		key, value, ok := strings.Cut(text, "=")
		if !ok {
			return errNoValue
		}
		s.flags = append(s.flags, config.Override{Key: key, Value: value, From: "--set"})
		return nil
	})
}

// load loads the configuration. If it is invalid, load prints why, and the command must exit with
// the returned status.
func (s *settings) load(env Env) (c *config.Config, code int) {
	c, err := config.Load(s.file, os.Environ(), s.flags)
	if err != nil {
		return nil, env.Misused("%s", err)
	}
	return c, ExitOK
}
