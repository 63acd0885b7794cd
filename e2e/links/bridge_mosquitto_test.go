package links

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// Each section of this file has bridge options, and what arrives when Mosquitto runs them.
const bridgeTranscripts = "testdata/mosquitto-bridges.txt"

// bridgeRig starts the brokers of one comparison. The edge runs the bridge.
type bridgeRig struct {
	centre func(*testing.T) (address string)
	edge   func(t *testing.T, config string, remotes ...string) (address string, restart func())
}

func polylogCentre(t *testing.T) string { return start(t).b.MQTT }

func mosquittoCentre(t *testing.T) string { return startMosquitto(t).Address }

func importBridge(t *testing.T, config string, remotes ...string) *site {
	here, file := start(t, remotes...), filepath.Join(t.TempDir(), "mosquitto.conf")
	must(t, os.WriteFile(file, []byte(config), 0o600))
	admin.LoginSays(t, here.b, "import mosquitto -config "+file, 0)
	admin.LoginSays(t, here.b, "link resume up", 0)
	return here
}

func polylogEdge(t *testing.T, config string, remotes ...string) (string, func()) {
	b := importBridge(t, config, remotes...).b
	return b.MQTT, func() { must(t, b.Restart()) }
}

func mosquittoEdge(t *testing.T, config string, _ ...string) (string, func()) {
	peer, err := harness.LaunchMosquitto("persistence true", "persistence_location "+t.TempDir()+"/", config)
	must(t, err)
	t.Cleanup(func() { must(t, peer.Close()) })
	return peer.Address, func() {
		err := peer.Restart()
		if errors.As(err, new(*exec.ExitError)) { // 2.0.11 aborts while it shuts down a TLS bridge
			err = (&harness.PeerCluster{Nodes: []*harness.Peer{peer}}).AwaitListening()
		}
		must(t, err)
	}
}

func bridgeConfig(addresses, options string) string {
	return "connection up\nremote_clientid edge\nrestart_timeout 1\naddress " + addresses + "\n" + strings.ReplaceAll(options, "; ", "\n") + "\n"
}

// awaitBridgeState waits for a notification of the bridge.
func awaitBridgeState(t *testing.T, address, state string) {
	t.Helper()
	const topic = "$SYS/broker/connection/edge/state"
	d := connect(t, address, topic)
	for got := ""; got != topic+"="+state; {
		got = client.Arrival(t, d.got)
	}
}

// observe returns a device that gets each new message below a filter as TOPIC=PAYLOAD@QOS.
func observe(t *testing.T, address, filter string) *device {
	d := connect(t, address, "unused")
	d.finish(d.Subscribe(filter, 2, func(_ mqtt.Client, m mqtt.Message) {
		if !m.Retained() {
			d.got <- fmt.Sprintf("%s=%s@%d", m.Topic(), m.Payload(), m.Qos())
		}
	}))
	return d
}

// collect returns what arrives until the device has been idle for two seconds, in sorted order.
func (d *device) collect() (all []string) {
	for {
		select {
		case m := <-d.got:
			all = append(all, m)
		case <-time.After(2 * time.Second):
			slices.Sort(all)
			return all
		}
	}
}

// play runs a bridge through an outage, a restart of the edge, and the loss of the centre's state.
func (r bridgeRig) play(t *testing.T, options string) string {
	centre := r.centre(t)
	proxy := startBridgeProxy(t, centre)
	edge, restart := r.edge(t, bridgeConfig(proxy.address, options), proxy.address)
	here, there := observe(t, edge, "#"), observe(t, centre, "#")
	awaitBridgeState(t, edge, "1")
	here.collect() // the subscriptions follow the notification
	lines := []string{options}
	for _, phase := range []string{"live", "outage", "restart", "wiped"} {
		if phase != "live" {
			proxy.switchTo("")
			awaitBridgeState(t, edge, "0")
			time.Sleep(time.Second) // for the centre, which has no retained state in one section
		}
		for i, d := range []*device{here, there} {
			level := []string{"e", "c"}[i]
			for qos := range byte(3) {
				d.finish(d.Publish(fmt.Sprint(level, "/", qos), qos, false, phase))
			}
			if phase != "wiped" {
				d.finish(d.Publish(level+"/r", 0, true, phase))
			}
			for n := 0; phase != "live" && (n < 3 || n < 4 && phase != "wiped"); n++ {
				client.Arrival(t, d.got) // its own
			}
		}
		switch phase {
		case "restart":
			restart()
			here = observe(t, edge, "#")
		case "wiped":
			centre = r.centre(t)
			there = observe(t, centre, "#")
		}
		if phase != "live" {
			proxy.switchTo(centre)
			awaitBridgeState(t, edge, "1")
		}
		lines = append(lines, fmt.Sprint("  ", phase, ", centre: ", there.collect()), fmt.Sprint("  ", phase, ", edge: ", here.collect()))
	}
	return strings.Join(append(lines, fmt.Sprint("  retained at the centre: ", connect(t, centre, "#").collect())), "\n")
}

func readTranscripts(t *testing.T, file string, ofPolylog bool) []string {
	text, err := os.ReadFile(file)
	must(t, err)
	var lines []string
	for line := range strings.Lines(string(text)) {
		if rest, differs := strings.CutPrefix(line, "!"); !differs {
			lines = append(lines, line)
		} else if ofPolylog {
			lines[len(lines)-1] = " " + rest
		}
	}
	return strings.Split(strings.TrimSpace(strings.Join(lines, "")), "\n\n")[1:]
}

func (r bridgeRig) check(t *testing.T, want string) {
	options, _, _ := strings.Cut(want, "\n")
	if got := r.play(t, options); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func (r bridgeRig) checkFailover(t *testing.T) {
	for _, isRoundRobin := range []bool{false, true} {
		main, spare := r.centre(t), r.centre(t)
		toMain, toSpare := startBridgeProxy(t, main), startBridgeProxy(t, spare)
		config := bridgeConfig(toMain.address+" "+toSpare.address, fmt.Sprint("topic e/# out 1; round_robin ", isRoundRobin))
		edge, _ := r.edge(t, config, toMain.address, toSpare.address)
		expectAt := func(centre, payload string) {
			awaitBridgeState(t, centre, "1")
			there := connect(t, centre, "e/"+payload)
			connect(t, edge, "unused").say("e/"+payload, "")
			there.hears("e/" + payload + "=")
		}
		expectAt(main, "first")
		toMain.switchTo("")
		expectAt(spare, "second")
		toMain.switchTo(main)
		if isRoundRobin {
			time.Sleep(12 * time.Second)
			expectAt(spare, "stays")
			toSpare.switchTo(spare)
		}
		expectAt(main, "back")
		awaitBridgeState(t, spare, "0")
	}
}

func TestImportedBridgesForwardWhatMosquittoDoes(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	r := bridgeRig{polylogCentre, polylogEdge}
	for _, want := range readTranscripts(t, bridgeTranscripts, true)[:4] {
		r.check(t, want)
	}
}

func TestImportedBridgesFailOverAsMosquittoDoes(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	bridgeRig{polylogCentre, polylogEdge}.checkFailover(t)
}

func TestSoakBridgesCompareWithMosquitto(t *testing.T) {
	seed.Soak(t)
	for name, r := range map[string]bridgeRig{"mosquitto": {mosquittoCentre, mosquittoEdge}, "polylog": {mosquittoCentre, polylogEdge}} {
		for i, want := range readTranscripts(t, bridgeTranscripts, name == "polylog") {
			t.Run(fmt.Sprint(name, i), func(t *testing.T) {
				t.Parallel()
				r.check(t, want)
			})
		}
		t.Run(name+"-failover", func(t *testing.T) {
			t.Parallel()
			r.checkFailover(t)
		})
	}
}

func TestABridgeForwardsQoS2ExactlyOnce(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	forwardQoS2(t, polylogCentre(t), "bridge_protocol_version mqttv311")
}

func TestSoakQoS2ReachesMosquittoExactlyOnce(t *testing.T) {
	seed.Soak(t)
	for _, version := range []string{"mqttv311", "mqttv50"} {
		forwardQoS2(t, mosquittoCentre(t), "bridge_protocol_version "+version)
	}
}

// forwardQoS2 sends a backlog in each direction over connections that break at random bytes, and
// kills the edge meanwhile.
func forwardQoS2(t *testing.T, centre, options string) {
	proxy, random := startBridgeProxy(t, centre), seed.Rand(t)
	here := importBridge(t, bridgeConfig(proxy.address, "topic e/# out 2; topic c/# in 2; "+options), proxy.address)
	here.declare("in", nil)
	must(t, here.channel().QueueBind("in", "c.#", "amq.topic", false, nil))
	here.awaitLinks(running)
	proxy.switchTo("")
	edge, there, bodies := connect(t, here.b.MQTT, "unused"), observe(t, centre, "e/#"), client.Numbered("m", 200)
	for _, body := range bodies {
		edge.finish(edge.Publish("e/a", 2, false, body))
		there.finish(there.Publish("c/a", 2, false, body))
	}
	proxy.mu.Lock()
	proxy.limit = func() int64 { return 200 + random.Int64N(4000) }
	proxy.mu.Unlock()
	proxy.switchTo(centre)
	for i, body := range bodies {
		if there.hears("e/a=" + body + "@2"); i%70 == 10 {
			must(t, errors.Join(here.b.Kill(), here.b.Start()))
		}
	}
	here.conn = nil
	here.take("in", bodies...)
	if extra := there.collect(); len(extra) > 0 {
		t.Errorf("these were repeated: %v", extra)
	}
	here.awaitReady("in", 0)
}

func TestABridgeOfQoS1AcceptsQoS2FromAnInheritedSession(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	centre := polylogCentre(t)
	old := importBridge(t, bridgeConfig(centre, "topic c/# in 2"), centre)
	old.awaitLinks(running)
	must(t, old.b.Stop())
	here, there := start(t, centre), connect(t, centre, "unused")
	there.finish(there.Publish("c/a", 2, false, "old"))
	edge := connect(t, here.b.MQTT, "c/#")
	here.put("bridge", "up", `"uri":"mqtt://%s","client-id":"edge","topics":[{"filter":"c/#","direction":"in"}]`, centre)
	edge.hears("c/a=old")
	there.say("c/a", "new")
	edge.hears("c/a=new")
}

func TestAnUndeliverableRetainedMessageIsKeptOnce(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	centre := polylogCentre(t)
	proxy := startBridgeProxy(t, centre)
	here := importBridge(t, bridgeConfig(proxy.address, "topic e/# out 1; bridge_max_packet_size 100"), proxy.address)
	edge, there := connect(t, here.b.MQTT, "unused"), connect(t, centre, "e/#")
	edge.finish(edge.Publish("e/large", 1, true, strings.Repeat("x", 100)))
	edge.finish(edge.Publish("e/small", 1, true, "x"))
	for range 3 {
		there.hears("e/small=x")
		there.collect()
		proxy.switchTo(centre)
	}
	here.awaitReady("__undelivered", 1)
}

func TestABridgeRestoresTheRetainedMessagesThatCameFromAWipedRemote(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	centre, wiped := polylogCentre(t), polylogCentre(t)
	proxy, there := startBridgeProxy(t, centre), connect(t, centre, "unused")
	there.finish(there.Publish("c/r", 1, true, "on"))
	here := importBridge(t, bridgeConfig(proxy.address, "topic # both 1"), proxy.address)
	connect(t, here.b.MQTT, "c/r").hears("c/r=on")
	proxy.switchTo(wiped)
	connect(t, wiped, "c/r").hears("c/r=on")
}
