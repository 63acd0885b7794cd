package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	"github.com/eclipse/paho.golang/paho/session/state"
	"github.com/eclipse/paho.golang/paho/store/file"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// These tests kill a real client with SIGKILL. The device is a process that runs paho.golang with
// that library's file store. It publishes numbered messages with QoS 1 and 2, subscribes to them,
// and notes both in a journal. Each start of the process is a life, and counts from 0 again.

// deviceVar makes the test binary a device. Its value is the broker's address and the life.
const deviceVar = "E2E_MQTT_DEVICE"

func TestMQTTKeepsItsQoSWhenAClientProcessIsKilled(t *testing.T) {
	t.Parallel()
	killDevice(t, harness.Start(t, harness.Options{Alone: true}).All())
}

func TestMQTTKeepsItsQoSWhenAClientProcessAndNodesAreKilled(t *testing.T) {
	seed.Soak(t)
	t.Parallel()
	killDevice(t, harness.StartCluster(t, harness.ClusterOptions{Nodes: 3}).Nodes)
}

func killDevice(t *testing.T, nodes []*harness.Broker) {
	random, d, kills := seed.Rand(t), &device{t: t, dir: t.TempDir(), stop: func() {}}, 8
	if seed.Soaking() {
		kills = 40
	}
	defer func() { d.stop() }()
	for i := range kills {
		node := nodes[random.IntN(len(nodes))]
		d.runUntil(node, 1+random.IntN(20))
		if i%4 != 2 {
			d.stop()
			continue
		}
		must(t, node.Kill())
		d.stop()
		must(t, node.Start())
	}
	t.Logf("%d lives; messages of QoS 2 by life: %v", d.life, d.audit()[2].got)
}

// device starts and kills the process.
type device struct {
	t     *testing.T
	dir   string
	life  int
	ended chan struct{}
	stop  func()
}

func (d *device) start(node *harness.Broker) {
	binary, err := os.Executable()
	must(d.t, err)
	d.life++
	cmd, ended := exec.Command(binary), make(chan struct{})
	cmd.Dir, cmd.Stderr = d.dir, d.t.Output()
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%s %d", deviceVar, node.MQTT, d.life))
	must(d.t, cmd.Start())
	go func() {
		cmd.Wait()
		close(ended)
	}()
	d.ended, d.stop = ended, func() {
		cmd.Process.Kill()
		<-ended
	}
}

// runUntil starts the device, and waits until n new messages of each QoS have come back to it.
func (d *device) runUntil(node *harness.Broker, n int) {
	d.start(node)
	must(d.t, harness.Await(client.MQTTPatience, "the device's messages", func() error {
		select {
		case <-d.ended: // A node turns clients away while it has no majority.
			d.start(node)
		default:
		}
		if flows := d.audit(); min(flows[1].got[d.life], flows[2].got[d.life]) < n {
			return fmt.Errorf("life %d has %+v and %+v", d.life, flows[1], flows[2])
		}
		return nil
	}))
}

// deviceEvent is a line of the journal: a message that the library has stored, or has delivered.
type deviceEvent struct {
	kind              string // "sent" or "got"
	writer            int    // the life that wrote the line
	qos, life, number int
	packetID          int
}

// deviceFlow counts the messages of one QoS, by the life that published them.
type deviceFlow struct {
	sent, got map[int]int
	last      deviceEvent // the newest message that has come
}

// audit checks the whole journal, and returns the flows by QoS.
func (d *device) audit() (flows [3]deviceFlow) {
	for qos := range flows {
		flows[qos] = deviceFlow{sent: map[int]int{}, got: map[int]int{}}
	}
	journal, _ := os.ReadFile(filepath.Join(d.dir, "journal")) // The first life creates it.
	for line := range strings.Lines(string(journal)) {
		if !strings.HasSuffix(line, "\n") {
			break
		}
		var e deviceEvent
		_, err := fmt.Sscan(line, &e.kind, &e.writer, &e.qos, &e.life, &e.number, &e.packetID)
		must(d.t, err)
		must(d.t, flows[e.qos].add(e))
	}
	return flows
}

func (f *deviceFlow) add(e deviceEvent) error {
	// The library stores a packet identifier after the handler has returned. A kill between the two
	// shows that one message to the next life again, under the same identifier.
	interrupted := f.last
	interrupted.writer = e.writer
	switch next := f.got[e.life]; {
	case e.kind == "sent":
		f.sent[e.life]++
	case e == interrupted && e.writer > f.last.writer:
		f.last = e
	case e.number < next && e.qos == 1:
	case e.number != next || e.life < f.last.life:
		return fmt.Errorf("%+v is repeated or out of order after %+v", e, f.last)
	default:
		for life := f.last.life; life < e.life; life++ {
			if f.got[life] < f.sent[life] {
				return fmt.Errorf("QoS %d: life %d sent %d messages, and %d came", e.qos, life, f.sent[life], f.got[life])
			}
		}
		f.got[e.life], f.last = next+1, e
	}
	return nil
}

// deviceProcess is the device as its own process sees it.
type deviceProcess struct {
	life    int
	journal *os.File
	client  *paho.Client
	windows [3]chan struct{} // by QoS: the messages of this life that have not come back
}

// runDevice runs in the device's directory until the connection ends.
func runDevice(setting string) (err error) {
	p := &deviceProcess{windows: [3]chan struct{}{1: make(chan struct{}, qosWindow), 2: make(chan struct{}, qosWindow)}}
	var address string
	if _, err := fmt.Sscan(setting, &address, &p.life); err != nil {
		return err
	}
	if p.journal, err = os.OpenFile("journal", os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600); err != nil {
		return err
	}
	if err := p.connect(address); err != nil {
		return err
	}
	go p.publish(1)
	go p.publish(2)
	<-p.client.Done()
	return errors.New("the connection has ended")
}

func (p *deviceProcess) connect(address string) error {
	outgoing, outErr := file.New("outgoing", "p", "packet")
	incoming, inErr := file.New("incoming", "p", "packet")
	journal, statErr := p.journal.Stat()
	conn, err := net.Dial("tcp", address)
	if err := cmp.Or(outErr, inErr, statErr, err); err != nil {
		return err
	}
	p.client = paho.NewClient(paho.ClientConfig{
		Conn: packets.NewThreadSafeConn(conn), Session: state.New(outgoing, incoming), PacketTimeout: client.MQTTPatience,
		OnPublishReceived: []func(paho.PublishReceived) (bool, error){p.receive},
	})
	_, err = p.client.Connect(context.Background(), &paho.Connect{
		ClientID: "device", Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(3600))},
	})
	if err == nil && journal.Size() == 0 { // Later lives rely on the stored subscription.
		_, err = p.client.Subscribe(context.Background(),
			&paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "device/+", QoS: 2}}})
	}
	return err
}

func (p *deviceProcess) publish(qos byte) {
	for number := 0; ; number++ {
		p.windows[qos] <- struct{}{}
		m := &paho.Publish{Topic: fmt.Sprint("device/", qos), QoS: qos, Payload: fmt.Append(nil, p.life, number)}
		options := paho.PublishOptions{Method: paho.PublishMethod_AsyncSend}
		if _, err := p.client.PublishWithOptions(context.Background(), m, options); err != nil {
			fmt.Fprintln(os.Stderr, "device:", err)
			return
		}
		p.note("sent", m)
	}
}

func (p *deviceProcess) receive(r paho.PublishReceived) (bool, error) {
	p.note("got", r.Packet)
	if strings.HasPrefix(string(r.Packet.Payload), fmt.Sprint(p.life, " ")) {
		<-p.windows[r.Packet.QoS]
	}
	return true, nil
}

// note appends a line of 32 bytes. Such a line never crosses a page, where a kill could tear it.
func (p *deviceProcess) note(kind string, m *paho.Publish) {
	fmt.Fprintf(p.journal, "%-31s\n", fmt.Sprintf("%s %d %d %s %d", kind, p.life, m.QoS, m.Payload, m.PacketID))
}
