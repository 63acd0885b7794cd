package main

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestAGivenBrokerNeedsConsentAndSoundFlags(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"-amqp b:1":                      "Add -destroy-data",
		"-destroy-data -mqtt b":          "not HOST:PORT",
		"-destroy-data -amqp amqp://b":   "not HOST:PORT",
		"-destroy-data -peers -amqp b:1": "takes no address",
		"-user ann":                      "given address",
		"-record":                        "needs -peers",
		"-peers -record -run A":          "takes no -run",
		"kgo -kafka b:1":                 "flags come first",
	} {
		if _, _, err := parse(strings.Fields(args), io.Discard); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s gives %v, want %q", args, err, want)
		}
	}
}

func TestASuiteSaysWhyItCannotRun(t *testing.T) {
	t.Parallel()
	const ann = "-user ann -password x "
	for args, want := range map[string]string{
		"-amqp b:1 go-amqp":                              "",
		"-amqp b:1 kgo":                                  "it needs -kafka",
		"-amqp b:1 rabbit-hole":                          "it needs -management",
		"-amqp b:1 -management b:2 rabbit-hole":          "",
		"-amqp b:1 -management b:2 rabbitmq-amqp-python": "no registry has its tests",
		"-kafka b:1 sarama":                              "it needs a broker that advertises",
		"-kafka b:1 flink":                               "it runs only against a broker that this command starts",
		ann + "-amqp b:1 -management b:2 rabbit-hole":    "it logs in only as guest",
		ann + "-mqtt b:1 paho-go":                        "it cannot log in",
		ann + "-mqtt b:1 paho-python":                    "",
	} {
		o, chosen, err := parse(strings.Fields("-destroy-data "+args), io.Discard)
		if err != nil || len(chosen) != 1 {
			t.Fatalf("%s chooses %d suites: %v", args, len(chosen), err)
		}
		if got := o.obstacle(chosen[0]); !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("%s: the obstacle is %q, want %q", args, got, want)
		}
	}
}

// The broker of this test answers only after the end of the request, which must pass both relays.
func TestForwardingCarriesBothDirectionsToTheirEnds(t *testing.T) {
	t.Parallel()
	listen := func(network, address string) net.Listener {
		l, err := net.Listen(network, address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		return l
	}
	folder, err := os.MkdirTemp("", "s") // the path of t.TempDir can be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(folder)
	broker, socket, inside := listen("tcp", "127.0.0.1:0"), listen("unix", filepath.Join(folder, "s")), listen("tcp", "127.0.0.1:0")
	go forward(socket, "tcp", broker.Addr().String())
	go forward(inside, "unix", socket.Addr().String())
	go func() {
		if c, err := broker.Accept(); err == nil {
			request, _ := io.ReadAll(c)
			c.Write(append(request, " back"...))
			c.Close()
		}
	}()
	c, err := net.Dial("tcp", inside.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, err = c.Write([]byte("there and"))
	if err := errors.Join(err, c.SetDeadline(time.Now().Add(time.Minute)), c.(*net.TCPConn).CloseWrite()); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(c); err != nil || string(got) != "there and back" {
		t.Errorf("the answer is %q, %v", got, err)
	}
}
