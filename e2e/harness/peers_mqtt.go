package harness

import (
	"debug/buildinfo"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

func findMosquitto() (binary string, err error) {
	if binary, err = exec.LookPath("mosquitto"); err != nil {
		binary, err = exec.LookPath("/usr/sbin/mosquitto") // Debian has sbin only in root's PATH.
	}
	if err != nil {
		return "", &NotInstalledError{"Mosquitto", "mosquitto"}
	}
	return binary, nil
}

// LaunchMosquitto starts Mosquitto on a free loopback port, and waits until it listens. The config
// lines are added to its mosquitto.conf.
func LaunchMosquitto(config ...string) (*Peer, error) {
	binary, err := findMosquitto()
	if err != nil {
		return nil, err
	}
	help, _ := exec.Command(binary, "-h").Output() // The help ends with exit status 3.
	version := regexp.MustCompile(`\d+(\.\d+)+`).Find(help)
	return launchPeer("Mosquitto", string(version), func(p *Peer) ([]string, error) {
		file := filepath.Join(p.Dir, "mosquitto.conf")
		// As root, Mosquitto would change its user, and then not die with the harness.
		text := fmt.Sprintf("user root\nallow_anonymous true\n%s\n%s\n",
			MosquittoListener(p.Address), strings.Join(config, "\n"))
		return []string{binary, "-c", file}, os.WriteFile(file, []byte(text), 0o600)
	})
}

// MosquittoListener returns the lines of mosquitto.conf that open a listener at an IPv4 address.
func MosquittoListener(address string) string {
	host, port, _ := net.SplitHostPort(address)
	return fmt.Sprintf("listener %s %s\nsocket_domain ipv4", port, host)
}

// LaunchMochi starts mochi-mqtt with its defaults on a free loopback port, and waits until it
// listens. The args are added to its command line.
func LaunchMochi(args ...string) (*Peer, error) {
	root, err := Root()
	if err != nil {
		return nil, err
	}
	binary := filepath.Join(root, "bin", "peers", "mochi", "cmd")
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return nil, &NotInstalledError{"mochi-mqtt", binary}
	}
	version := strings.TrimPrefix(info.Main.Version, "v")
	return launchPeer("mochi-mqtt", version, func(p *Peer) ([]string, error) {
		const unused = "127.0.0.1:0" // These two listeners cannot be turned off.
		return append([]string{binary, "-tcp", p.Address, "-ws", unused, "-info", unused}, args...), nil
	})
}

// launchPeer gives a peer an address and a folder, and runs the command that prepare returns.
func launchPeer(name, version string, prepare func(*Peer) ([]string, error)) (*Peer, error) {
	address, err := FreeAddress()
	if err != nil {
		return nil, err
	}
	temp, err := os.MkdirTemp("", "polylog-peer-")
	if err != nil {
		return nil, err
	}
	p := &Peer{Name: name, Version: version, Address: address, Dir: temp, temp: temp}
	argv, err := prepare(p)
	if err == nil {
		p.main, err = startProcess(name, filepath.Join(temp, "output"), nil, argv)
	}
	if err == nil {
		err = p.main.awaitReady(peerReadyLimit, func() error { return dialable(address) })
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(temp))
	}
	return p, nil
}
