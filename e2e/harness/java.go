package harness

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// JavaArgs puts the flags of a small JVM that starts quickly before these arguments.
func JavaArgs(args ...string) []string {
	return append([]string{"-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx512m"}, args...)
}

// LaunchKafkaProgram starts a main class of Apache Kafka's, such as a Connect worker, whose
// argument is a file with the properties. It does not wait for the program to be ready.
func LaunchKafkaProgram(class string, properties ...string) (*Peer, error) {
	java, classpath, err := findKafka()
	if err != nil {
		return nil, err
	}
	temp, err := os.MkdirTemp("", "polylog-java-")
	if err != nil {
		return nil, err
	}
	p := &Peer{Name: class[strings.LastIndexByte(class, '.')+1:], temp: temp}
	settings, logging := filepath.Join(temp, "program.properties"), filepath.Join(temp, "log4j2.properties")
	err = errors.Join(
		os.WriteFile(settings, []byte(strings.Join(properties, "\n")), 0o600), os.WriteFile(logging, []byte(kafkaLogging), 0o600),
	)
	if err == nil {
		args := JavaArgs("-Dlog4j2.configurationFile="+logging, "-cp", classpath, class, settings)
		p.main, err = startProcess(p.Name, filepath.Join(temp, "out"), nil, append([]string{java}, args...))
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(temp))
	}
	return p, nil
}

// LaunchJava starts a JVM with these arguments. It does not wait for the program to be ready.
func LaunchJava(name string, args ...string) (*Peer, error) {
	java, err := exec.LookPath("java")
	if err != nil {
		return nil, &NotInstalledError{name, "java"}
	}
	return LaunchProgram(name, append([]string{java}, JavaArgs(args...)...)...)
}

// LaunchProgram starts a command. It does not wait for the program to be ready.
func LaunchProgram(name string, command ...string) (*Peer, error) {
	temp, err := os.MkdirTemp("", "polylog-program-")
	if err != nil {
		return nil, err
	}
	p := &Peer{Name: name, temp: temp}
	if p.main, err = startProcess(name, filepath.Join(temp, "out"), nil, command); err != nil {
		return nil, errors.Join(err, os.RemoveAll(temp))
	}
	return p, nil
}

// Crash kills a Kafka or one of its programs, and starts it again as before. It does not wait for
// it to be ready.
func (p *Peer) Crash() error {
	if err := p.main.kill(); err != nil {
		return err
	}
	again, err := startProcess(p.Name, p.main.log, nil, p.main.cmd.Args)
	if err == nil {
		p.main = again
	}
	return err
}
