package harness

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Image is what the steps of the project's Dockerfile make.
type Image struct {
	Root        string // the folder with its files
	Env         []string
	Labels      string
	Volume      string
	Command     []string
	HealthCheck []string

	context string
	ignore  []string // the lines of .dockerignore
	args    map[string]string
}

// BuildImage follows the Dockerfile, with the test's binary, in the empty folder dir. It fails at a
// step that it does not know, such as one that would download or run something.
func BuildImage(dir string) (*Image, error) {
	project, rootErr := Root()
	binary, err := Binary()
	if err := errors.Join(rootErr, err); err != nil {
		return nil, err
	}
	m := &Image{Root: filepath.Join(dir, "root"), context: dir, args: map[string]string{}}
	steps, stepsErr := os.ReadFile(filepath.Join(project, "Dockerfile"))
	ignore, ignoreErr := os.ReadFile(filepath.Join(project, ".dockerignore"))
	m.ignore = strings.Fields(string(ignore))
	err = errors.Join(stepsErr, ignoreErr, os.Mkdir(m.Root, 0o755),
		runQuietly(filepath.Join(project, "scripts", "image-root.sh"), dir),
		copyPath(binary, filepath.Join(dir, "bin", "polylog")), os.Chmod(filepath.Join(dir, "bin", "polylog"), 0o755))
	for line := range strings.Lines(strings.ReplaceAll(string(steps), "\\\n", "")) {
		if line = strings.TrimSpace(line); err == nil && line != "" && line[0] != '#' {
			err = m.step(os.Expand(line, func(name string) string { return m.args[name] }))
		}
	}
	return m, err
}

func (m *Image) step(line string) (err error) {
	switch verb, rest, _ := strings.Cut(line, " "); {
	case line == "FROM scratch", verb == "EXPOSE":
	case verb == "ARG":
		name, value, _ := strings.Cut(rest, "=")
		m.args[name] = value
	case verb == "LABEL":
		m.Labels += rest
	case verb == "ENV":
		m.Env = append(m.Env, strings.Fields(rest)...)
	case verb == "COPY":
		from, to, _ := strings.Cut(rest, " ")
		return m.copy(from, to)
	case verb == "VOLUME":
		m.Volume = rest
		return os.MkdirAll(filepath.Join(m.Root, rest), 0o755)
	case verb == "HEALTHCHECK":
		_, command, _ := strings.Cut(rest, "CMD ")
		return json.Unmarshal([]byte(command), &m.HealthCheck)
	case verb == "ENTRYPOINT", verb == "CMD":
		var words []string
		err = json.Unmarshal([]byte(rest), &words)
		m.Command = append(m.Command, words...)
	default:
		return fmt.Errorf("the Dockerfile has an unknown step: %s", line)
	}
	return err
}

// copy copies a file, or the content of a folder whose name ends with a slash.
func (m *Image) copy(from, to string) error {
	if !slices.ContainsFunc(m.ignore, func(line string) bool { return strings.HasPrefix("!"+from, line) }) {
		return fmt.Errorf(".dockerignore does not let %s through", from)
	}
	if strings.HasSuffix(from, "/") {
		from += "."
	}
	return copyPath(m.context+"/"+from, filepath.Join(m.Root, to))
}

// addHosts adds what an engine adds to an image: the mount point /proc, and the containers' names.
// The file is replaced whole, because running containers read it.
func (m *Image) addHosts(hosts map[string]string) error {
	var text []byte
	for name, ip := range hosts {
		text = fmt.Appendln(text, ip, name)
	}
	etc := filepath.Join(m.Root, "etc")
	return errors.Join(os.MkdirAll(filepath.Join(m.Root, "proc"), 0o755), os.MkdirAll(etc, 0o755),
		os.WriteFile(etc+"/hosts.new", text, 0o644), os.Rename(etc+"/hosts.new", etc+"/hosts"))
}

// copyPath copies a file or folder with its modes.
func copyPath(from, to string) error { return runQuietly("cp", "-Rp", from, to) }
