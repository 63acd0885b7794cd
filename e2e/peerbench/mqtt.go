package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/gateway/cli/bench"
	"github.com/polylog-broker/polylog/logstore/logbench"
)

// mqttRounds is how many times each broker runs each load. The table has the median.
const mqttRounds = 3

// mosquittoConfig lifts the limits that would slow Mosquitto down or make it drop messages.
var mosquittoConfig = []string{"max_inflight_messages 1000", "max_queued_messages 100000", "set_tcp_nodelay true"}

// sameWindow lets Polylog have as many messages in flight to a subscriber as Mosquitto.
var sameWindow = []string{"--set", "mqtt.in_flight=1000"}

// mqttLoad is one line of the table.
type mqttLoad struct{ producers, consumers, qos, size int }

func mqttLoads() (loads []mqttLoad) {
	for _, clients := range [][2]int{{1, 1}, {1000, 1}, {1, 1000}} {
		for qos := range 3 {
			for _, size := range []int{100, 1024} {
				loads = append(loads, mqttLoad{clients[0], clients[1], qos, size})
			}
		}
	}
	return loads
}

// compareMQTT measures Polylog, Mosquitto and mochi-mqtt, and prints one table of their rates. The
// target refers to the faster peer, so this comparison cannot use the flag -against.
func compareMQTT(ctx context.Context, serve, more []string) (err error) {
	var t logbench.Table
	for _, name := range []string{"load", "QoS", "bytes", "Polylog", "Mosquitto", "mochi-mqtt", "ratio"} {
		t.Columns = append(t.Columns, logbench.Column{Name: name})
	}
	for _, l := range mqttLoads() {
		if ctx.Err() != nil {
			break
		}
		if rates, failed := l.compare(ctx, serve, more); failed != nil {
			err = errors.Join(err, fmt.Errorf("%+v: %w", l, failed))
		} else {
			t.Rows = append(t.Rows, l.row(rates))
		}
	}
	return errors.Join(err, t.WriteMarkdown(os.Stdout))
}

// row formats the rates, of which Polylog's is the first. A ratio that misses its target is bold.
func (l mqttLoad) row(rates []float64) []string {
	row := []string{fmt.Sprintf("%d+%d", l.producers, l.consumers), fmt.Sprint(l.qos), fmt.Sprint(l.size)}
	for _, rate := range rates {
		row = append(row, logbench.Measurement{Value: rate, Unit: logbench.MessagesPerSecond}.String())
	}
	ratio := rates[0] / slices.Max(rates[1:])
	if ratio < bench.MQTTTarget(l.qos) {
		return append(row, fmt.Sprintf("**%.2f**", ratio))
	}
	return append(row, fmt.Sprintf("%.2f", ratio))
}

// compare returns the deliveries a second of each broker. It starts new brokers for each load,
// because MQTT cannot delete the messages that Polylog has stored.
func (l mqttLoad) compare(ctx context.Context, serve, more []string) (rates []float64, err error) {
	var brokers []*contestant
	for _, launch := range []func() (*contestant, error){
		func() (*contestant, error) { return polylog(1, slices.Concat(sameWindow, serve)) },
		one(harness.LaunchMosquitto, mosquittoConfig...),
		one(harness.LaunchMochi),
	} {
		b, failed := launch()
		if failed != nil {
			return nil, failed
		}
		defer func() { err = errors.Join(err, b.close()) }()
		brokers = append(brokers, b)
	}
	rounds := make([][]float64, len(brokers))
	for range mqttRounds {
		for i, b := range brokers {
			r, err := l.measure(ctx, b.mqtt[0], more)
			// A peer that drops messages is rated by those that arrived. Polylog may drop none.
			if err != nil && (i == 0 || r.Missing == 0) {
				return nil, fmt.Errorf("%s: %w", b.name, err)
			}
			rate := r.Rate() * float64(r.Copies)
			fmt.Fprintf(os.Stderr, "%+v, %s: %.0f/s, %d missing\n", l, b.name, rate, r.Missing)
			rounds[i] = append(rounds[i], rate)
		}
	}
	for _, r := range rounds {
		rates = append(rates, logbench.Median(r))
	}
	return rates, nil
}

// measure runs `polylog bench mqtt` once. A lost message is an error that comes with the result.
func (l mqttLoad) measure(ctx context.Context, address string, more []string) (r bench.Result, err error) {
	binary, err := harness.Binary()
	if err != nil {
		return r, err
	}
	args := fmt.Sprintf("bench mqtt -json -url mqtt://%s -producers %d -consumers %d -qos %d -size %d",
		address, l.producers, l.consumers, l.qos, l.size)
	cmd := exec.CommandContext(ctx, binary, append(strings.Fields(args), more...)...)
	var progress bytes.Buffer
	cmd.Stderr = &progress
	unix.Sync() // One broker must not pay for the writes of another.
	out, err := cmd.Output()
	if err = cmp.Or(err, json.Unmarshal(out, &r)); err != nil {
		return r, fmt.Errorf("%w\n%s%s", err, &progress, out)
	}
	return r, nil
}
