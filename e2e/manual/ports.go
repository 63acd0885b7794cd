package main

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// usualPorts are those of AMQP, Kafka, MQTT, WebSocket and HTTP, without and with TLS, the
// registry's and STOMP's. The second line has those of three nodes on one machine.
var usualPorts = []string{
	"5672", "5671", "9092", "9093", "1883", "8883", "8083", "8084", "15672", "15671", "8081", "61613",
	"5673", "5674", "15673", "15674", "7001", "7002", "7003",
}

// ports maps each usual port to the free one that stands for it, and back.
type ports struct {
	free, usual map[string]string
	old         map[string]string // the peer's addresses, by those that the page shows
}

func drawPorts() (ports, error) {
	p := ports{free: map[string]string{}, usual: map[string]string{}}
	for _, usual := range usualPorts {
		free, err := unusualPort()
		if err != nil {
			return ports{}, err
		}
		p.free[usual] = free
		p.usual[free] = usual
	}
	return p, nil
}

// unusualPort returns a free port that is none of the usual ones, which sitecustomize.py would
// replace a second time.
func unusualPort() (string, error) {
	for {
		port, err := harness.FreePort()
		if free := strconv.Itoa(port); err != nil || !slices.Contains(usualPorts, free) {
			return free, err
		}
	}
}

var (
	number = regexp.MustCompile(`\b\d+\b`)
	// hostless matches an address like :5672, at which a broker would serve the whole network.
	hostless = regexp.MustCompile(`([\s='"]):(\d{4,5})\b`)
	// printedPort is narrower than number, since any count in an output may equal a free port.
	printedPort = regexp.MustCompile(`(?i)(:|port\W{1,3})(\d+)\b`)
)

// inCommand replaces the usual ports by the free ones, on the loopback.
func (p ports) inCommand(text string) string {
	for shown, address := range p.old {
		text = strings.ReplaceAll(text, shown, address)
	}
	text = hostless.ReplaceAllString(text, "${1}127.0.0.1:${2}")
	return number.ReplaceAllStringFunc(text, func(n string) string {
		if free, ok := p.free[n]; ok {
			return free
		}
		return n
	})
}

// inOutput replaces the free ports by the usual ones.
func (p ports) inOutput(text string) string {
	for shown, address := range p.old {
		text = strings.ReplaceAll(text, address, shown)
	}
	return printedPort.ReplaceAllStringFunc(text, func(found string) string {
		m := printedPort.FindStringSubmatch(found)
		if usual, ok := p.usual[m[2]]; ok {
			return m[1] + usual
		}
		return found
	})
}
