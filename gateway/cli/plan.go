package cli

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/management/plan"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func planCommand() Command {
	return apiCall{
		name: "plan", arguments: "[FILE]", summary: "print the steps that switch each service from AMQP to Kafka", define: definePlan,
		about: `Prints the setup with its permissions, each queue's switch and rollback, the producers' topics
and the finishing steps. It changes nothing. Where a consumer group would lose features of a
queue, it proposes the queue's share group first.
FILE is a RabbitMQ definitions file (- for standard input), and needs no broker.
Without FILE, it reads a running broker, shows what is done, and plans the rest.
The printed commands repeat your -http and login flags. Those of -json lack them: add them before any --.

` + needsLogin,
	}.command()
}

func definePlan(fs *flag.FlagSet) apiAction {
	vhost, asJSON := fs.String("vhost", "", "plan only this `VHOST` (default: all)"), fs.Bool("json", false, "print JSON")
	queue := fs.String("queue", "", "plan only the service that consumes this `QUEUE`")
	return func(r *apiRequest) error {
		var p plan.Plan
		loaded := make(chan error, 1)
		go func() { // run in a goroutine, because neither reading a file nor planning checks the context
			var err error
			p, err = loadPlan(r, *vhost, *queue)
			loaded <- err
		}()
		select {
		case <-r.ctx.Done():
			return errors.New("interrupted")
		case err := <-loaded:
			if err != nil {
				return err
			}
		}
		if *queue != "" && len(p.Vhosts) == 0 {
			return fmt.Errorf("there is no queue %s that you can see", word(*queue))
		}
		if *asJSON {
			return p.WriteJSON(r.Stdout)
		}
		var connection []string
		fs.Visit(func(f *flag.Flag) {
			if slices.Contains([]string{"http", "ca", "user", "password-file"}, f.Name) {
				connection = append(connection, "-"+f.Name, f.Value.String())
			}
		})
		for i, v := range p.Vhosts { // only the default vhost's commands do not name their vhost
			if v.Name == topic.DefaultNamespace && cmp.Or(os.Getenv(config.ClientVhostEnv), v.Name) != v.Name {
				(&plan.Plan{Vhosts: p.Vhosts[i : i+1]}).AddFlags([]string{"-vhost", v.Name})
			}
		}
		p.AddFlags(connection)
		return p.Print(r.Stdout)
	}
}

func loadPlan(r *apiRequest, vhost, queue string) (p plan.Plan, _ error) {
	if r.arguments[0] == "" {
		path := strings.TrimSuffix(apiPath("polylog", "plan", vhost), "/")
		if queue != "" {
			path += "?queue=" + url.QueryEscape(queue)
		}
		answer, err := r.send(http.MethodGet, path, nil)
		if err == nil {
			err = decode(answer, &p)
		} else if s, ok := errors.AsType[*statusError](err); ok && s.Error() == http.StatusText(http.StatusNotFound) {
			err = errors.New("this broker cannot plan, because it is RabbitMQ or an older Polylog; export its definitions, and run 'polylog plan FILE'")
		}
		return p, err
	}
	text, err := r.readText(r.arguments[0], definitions.FileMax)
	if err != nil {
		return p, err
	}
	vhosts, err := definitions.Topologies(text, vhost)
	return plan.ForQueue(vhosts, queue), err
}
