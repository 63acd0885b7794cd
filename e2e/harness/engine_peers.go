package harness

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
)

// RunRabbitMQ starts RabbitMQ in a container's network, with the files rabbitmq.conf,
// advanced.config and enabled_plugins of a folder. It ends with the test.
func (e *Engine) RunRabbitMQ(s *Space, dir string, env ...string) {
	h := &hutch{}
	epmd, err := h.findRabbitMQ("")
	e.must(err)
	env = slices.Concat(h.env, env, []string{
		"HOME=" + dir, "RABBITMQ_NODENAME=rabbit@localhost", "RABBITMQ_LOGS=-", "RABBITMQ_SCHEDULER_BIND_TYPE=u",
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=" + frugalErlang,
	})
	for name, file := range map[string]string{
		"MNESIA_BASE": "data", "LOG_BASE": "log", "CONF_ENV_FILE": "env.conf", "CONFIG_FILE": "rabbitmq.conf",
		"ADVANCED_CONFIG_FILE": "advanced.config", "ENABLED_PLUGINS_FILE": "enabled_plugins",
	} {
		env = append(env, "RABBITMQ_"+name+"="+filepath.Join(dir, file))
	}
	e.runPeer(s, dir, env, "", epmd, "-address", "127.0.0.1")
	e.runPeer(s, dir, env, "Server startup complete", h.script)
}

// RunMosquitto starts Mosquitto in a container's network, with the file mosquitto.conf of a folder.
// It ends with the test.
func (e *Engine) RunMosquitto(s *Space, dir string) {
	binary, err := findMosquitto()
	e.must(err)
	e.runPeer(s, dir, nil, " running", binary, "-c", filepath.Join(dir, "mosquitto.conf"))
}

// runPeer starts a program, and waits until it prints a text. Its ports may all be closed.
func (e *Engine) runPeer(s *Space, dir string, env []string, ready string, argv ...string) {
	name := filepath.Base(argv[0])
	p, err := startProcess(name, filepath.Join(dir, name+".log"), env, append([]string{"ip", "netns", "exec", s.name}, argv...))
	e.must(err)
	e.t.Cleanup(func() { e.must(p.kill()) })
	e.must(p.awaitReady(peerReadyLimit, func() error {
		if text, _ := os.ReadFile(p.log); !bytes.Contains(text, []byte(ready)) {
			return errors.New("it has not finished its start")
		}
		return nil
	}))
}

// Log returns all that the container has printed.
func (c *Container) Log() string {
	text, _ := os.ReadFile(c.process.log) // Run has created it
	return string(text)
}
