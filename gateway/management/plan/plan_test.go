package plan

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/eventtopic"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

func TestPlanQuotesNamesForAShell(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"", "a b", "it's", "$(echo x)", "`echo x`", "a;b", "*", "#", "~", "{a,b}", `a\`, "a\n1'", "\x1b[2J", "größe", "\u202e", "\xff"} {
		out, err := exec.CommandContext(t.Context(), "bash", "-c", "printf '<%s>' "+Quote(name)).Output()
		if err != nil || string(out) != "<"+name+">" || strings.ContainsAny(Quote(name), "\n\x1b\u202e") {
			t.Errorf("%q becomes %s, which the shell reads as %q (%v)", name, Quote(name), out, err)
		}
	}
}

// topologyOf takes bindings of topic exchanges, each as "EXCHANGE QUEUE KEY".
func topologyOf(bindings ...string) *Topology {
	t := NewTopology("/")
	for _, line := range bindings {
		w := strings.Fields(line)
		t.Exchanges[w[0]], t.Queues[w[1]] = &Exchange{Declaration: exchange.Declaration{Name: w[0], Type: exchange.Topic}}, &Queue{Partitions: 1}
		t.Bindings = append(t.Bindings, exchange.Binding{Source: w[0], Destination: w[1], Key: w[2]})
	}
	return t
}

func TestPlanAdaptsToWhatExists(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*Topology){
		"-topics paid,x.refund.any\n":                                                                      func(*Topology) {},
		"unpair x\n  polylog exchange delete x\n":                                                          func(*Topology) {},
		"topic set paid record.key=none -partitions 7":                                                     func(v *Topology) { v.Queues["q"].Consumers = 7 },
		"also connect the existing topic paid":                                                             func(v *Topology) { v.Topics["paid"] = &Topic{} },
		"Queue q has switched: group g reads q\n":                                                          func(v *Topology) { v.Queues["q"].Group = "g" },
		"-to-group g -topics paid,x.refund.any":                                                            func(v *Topology) { v.Queues["q"] = &Queue{Group: "g", Cutover: []string{"paid"}} },
		"amq.default, q: topic q, any record key":                                                          func(v *Topology) { v.Queues["q"].Addressed = true },
		"behind 'refund.*', switch to topic x.refund.any":                                                  func(v *Topology) { v.Publishers = []Publisher{{Exchange: "x", Key: "refund.eu"}} },
		"-if-not-exists\n  polylog exchange pair x":                                                        func(v *Topology) { v.Bindings[1].Key = "#" },
		"Queue q has switched: share group q reads q\n  rollback: start the AMQP workers again\nProducers": func(v *Topology) { v.Queues["q"] = &Queue{ShareGroup: "q", IsShared: true} },
		"reject to drop\n  rollback: start the AMQP workers again\n  for a consumer group instead":         func(v *Topology) { v.Queues["q"] = &Queue{ShareGroup: "q", Users: []string{"ann"}} },
		"group delete q\n  switch:   polylog move q": func(v *Topology) {
			var arguments message.TableBuilder
			arguments.Bool("x-single-active-consumer", true)
			v.Queues["q"].Arguments, _ = arguments.Table()
			v.Queues["q"].ShareGroup = "q"
		},
		"prepare:  polylog group set q -reset a\n":   func(v *Topology) { v.Queues["q"] = &Queue{Consumers: 2, Overridden: []string{"a"}} },
		"run polylog group delete q, and plan again": func(v *Topology) { v.Queues["q"] = &Queue{Consumers: 2, NameIsTaken: true} },
		"loses:    order\n":                          func(*Topology) {},
		"switch with: polylog move q -to-group q\n":  func(*Topology) {},
		"Setup\n  polylog topic create to.x route.exchange=x retention.ms=3600000 -if-not-exists\nQueue q stays": func(v *Topology) { v.Queues["q"].AutoDelete = true },
		"move q -to-group q\n":                   func(v *Topology) { v.Partial = true },
		"move -to-group -q -vhost 'a b' -- -q\n": func(v *Topology) { v.Vhost, v.Queues["-q"] = "a b", &Queue{} },
	} {
		v, text := topologyOf("x q paid", "x q refund.*"), new(strings.Builder)
		change(v)
		if err := new(For([]*Topology{v})).Print(text); err != nil || !strings.Contains(text.String(), want) {
			t.Errorf("the plan lacks %q (%v):\n%s", want, err, text)
		}
	}
}

func TestPlanKeepsWithinTheLimitOfPairedTopics(t *testing.T) {
	t.Parallel()
	var bindings []string
	for i := range eventtopic.PairedMax + 1000 {
		bindings = append(bindings, fmt.Sprintf("x%d q%d k%d", i/1000, i/10, i))
	}
	setup := fmt.Sprint(For([]*Topology{topologyOf(bindings...)}).Vhosts[0].Setup)
	if strings.Count(setup, "exchange pair") != 10 || strings.Count(setup, "topic create") != 1 {
		t.Errorf("the setup is %s", setup)
	}
}

func TestPlanHasNoSetupOnceAllHaveSwitched(t *testing.T) {
	t.Parallel()
	v := topologyOf("x q paid")
	v.Queues["q"].Group, v.Topics["to.x"] = "q", &Topic{Route: Route{Exchange: "x"}}
	if p := For([]*Topology{v}).Vhosts[0]; len(p.Setup) > 0 || p.Producers[0].Topic != "to.x" {
		t.Errorf("the plan is %+v", p)
	}
}

func TestPlanPrintsNoCommandThatWouldChangeAName(t *testing.T) {
	t.Parallel()
	v, text := topologyOf("x q\x00r paid"), new(strings.Builder)
	v.FromFile, v.Exchanges["x "] = true, &Exchange{Declaration: exchange.Declaration{Name: "x ", Type: exchange.Headers}}
	err := new(For([]*Topology{v})).Print(text)
	for part, want := range map[string]bool{"queue delete": false, "cannot pass": true, "route.exchange=x ": false, "cannot reach exchange 'x '": true} {
		if err != nil || strings.Contains(text.String(), part) != want {
			t.Errorf("the plan should have %q: %t (%v):\n%s", part, want, err, text)
		}
	}
}

func TestPlanKeepsQueuesThatUnknownPublishersMayAddress(t *testing.T) {
	t.Parallel()
	v := topologyOf("x moved paid", "x waiting paid")
	v.Queues["moved"], v.Incomplete = &Queue{Group: "moved", Cutover: []string{"paid"}}, []string{""}
	p := For([]*Topology{v}).Vhosts[0]
	if got := fmt.Sprint(p.Queues[0].Done, p.Queues[1].Switch, p.Finish); got != "true [polylog move waiting -to-group waiting] [polylog queue delete moved -if-empty]" {
		t.Errorf("the steps are %s", got)
	}
}

func TestPlanKeepsTheWayOfMQTTPublishers(t *testing.T) {
	t.Parallel()
	p := For([]*Topology{topologyOf("amq.topic q sensor.*", "amq.direct q k")}).Vhosts[0]
	if got := fmt.Sprint(p.Finish); got != "[polylog queue delete q -if-empty polylog exchange unpair amq.direct]" {
		t.Errorf("the last steps are %s", got)
	}
}
