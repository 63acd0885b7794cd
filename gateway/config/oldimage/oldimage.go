// Package oldimage reads the volumes, logins and files of a container that was set up for
// RabbitMQ, Kafka or Mosquitto before its image was replaced with Polylog's. Only Claim writes.
//
// Package config turns the results into settings, and the gateway imports the files. Messages name
// variables, keys and files, but never show a value that could be a password.
package oldimage

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/polylog-broker/polylog/internal/textfile"
)

const fileMax = 32 << 20

// Container is a container's environment and file system.
type Container struct {
	Env  map[string]string
	root string
}

// New returns the container whose file system starts at root.
func New(environ []string, root string) Container {
	c := Container{map[string]string{}, root}
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		c.Env[name] = value
	}
	return c
}

// Setup holds the parts of the old broker's configuration that no Polylog setting expresses.
type Setup struct {
	Storage      Storage
	Kafka        KafkaLogins
	Topics       []Topic
	Definitions  []*File
	DefinedUsers []string
	// RabbitMQLogin is the setting with which RabbitMQ refused guest from other machines, or "".
	RabbitMQLogin string
	// LocalUsers are the users in Definitions that RabbitMQ refused from other machines.
	LocalUsers []string
	// YieldsToDefinitions is set if Definitions replace the user of RabbitMQ's variables.
	YieldsToDefinitions bool
	// DefaultUserIsLocal is set if RabbitMQ did not create that user, because it loaded Definitions.
	DefaultUserIsLocal bool
	Mosquitto          Mosquitto
	// Anonymous has the protocols in which the configuration explicitly admits clients without a
	// login.
	Anonymous []string
	// IsRestricted is set if a setting that can restrict access is not understood. Guest and anonymous
	// clients are then admitted only from inside the container.
	IsRestricted bool
	// Ignored describes the ignored settings that can affect data or access.
	Ignored []string
}

// File is the content of a mounted file, or the reason why it cannot be used.
type File struct {
	Name string
	Text []byte
	Err  error
}

// isImage checks for a variable that the image always sets. On other machines, the usual paths may
// belong to a broker that runs next to this one.
func (c Container) isImage() bool { return c.Env["POLYLOG_CONTAINER_GUESS"] != "" }

func (c Container) path(name string) string { return filepath.Join(c.root, name) }

func (c Container) read(name string) *File {
	text, err := textfile.Read(c.path(name), fileMax)
	return &File{name, text, err}
}

// glob returns the files that match the patterns, each once. It skips directories, which Docker
// creates when the source of a bind mount is missing.
func (c Container) glob(patterns ...string) (names []string) {
	if !c.isImage() {
		return nil
	}
	seen := map[string]bool{}
	for _, pattern := range patterns {
		found, _ := fs.Glob(os.DirFS(c.root), strings.Trim(pattern, "/")) // a malformed pattern matches nothing
		for _, name := range found {
			if !seen[name] && !c.isDir(name) {
				names, seen[name] = append(names, "/"+name), true
			}
		}
	}
	return names
}

func (c Container) isDir(name string) bool {
	info, err := os.Stat(c.path(name))
	return err == nil && info.IsDir()
}

// Setting is a value, and the variable or key that it came from.
type Setting struct{ Value, Source string }

// secret returns the first of the variables that is set, either directly or as NAME_FILE.
func (c Container) secret(names ...string) (Setting, error) {
	for _, name := range names {
		if c.Env[name] != "" {
			return Setting{c.Env[name], name}, nil
		}
		if name += "_FILE"; c.Env[name] == "" {
			continue
		}
		f := c.read(c.Env[name])
		value := strings.TrimRight(string(f.Text), "\r\n")
		if f.Err != nil {
			return Setting{}, fmt.Errorf("cannot read %s: %w", name, f.Err)
		} else if value == "" {
			return Setting{}, fmt.Errorf("%s names the empty file %s", name, f.Name)
		}
		return Setting{value, name}, nil
	}
	return Setting{}, nil
}

// lines returns the file's lines without surrounding space, whatever ends them.
func (f *File) lines() []string {
	lines := strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(f.Text)), "\n")
	for i, line := range lines {
		lines[i] = strings.TrimSpace(strings.TrimPrefix(line, "\ufeff")) // concatenated files have several byte order marks
	}
	return lines
}
