package oldimage

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestImageStorageGoesIntoTheMountedVolume(t *testing.T) {
	const old, own = "/var/lib/rabbitmq", "/var/lib/rabbitmq/polylog"
	for name, row := range map[string]struct {
		mounts, files, env, configured string
		isClustered                    bool
		dir, misplaced, notImported    string
	}{
		"no volume":         {dir: "/data"},
		"old volume":        {mounts: old, files: old + "/.erlang.cookie", dir: own},
		"not the image":     {mounts: old, env: "POLYLOG_CONTAINER_GUESS=", dir: "/data"},
		"old data":          {mounts: old, files: old + "/mnesia/x", dir: own, notImported: old},
		"empty directory":   {mounts: old, files: old + "/mnesia/.gitkeep", dir: own},
		"cluster":           {mounts: old, isClustered: true, dir: own + "-n1"},
		"became a cluster":  {mounts: old, files: own + "/1.seg", isClustered: true, dir: own},
		"parent":            {mounts: "/bitnami", dir: "/bitnami/polylog"},
		"variable":          {mounts: "/disk", env: "KAFKA_LOG_DIRS=/disk/a,/disk/b", dir: "/disk/polylog"},
		"only settings":     {mounts: "/mosquitto/config /tmp", files: old + "/.erlang.cookie", dir: "/data"},
		"own volume":        {mounts: old + " /data", dir: "/data"},
		"own volume, later": {mounts: old + " /data", files: own + "/1.seg", dir: own},
		"own directory":     {mounts: old, configured: "/other", dir: "/other"},
		"existing log":      {mounts: old, files: "/data/1.seg", dir: "/data", misplaced: "is not moved"},
		"two logs":          {mounts: old, files: "/data/1.seg " + own + "/1.seg", dir: "/data", misplaced: "both"},
		"moved from /data":  {mounts: old, files: old + "/1.seg", dir: old},
		"moved to /data":    {mounts: "/data", files: "/data/polylog/1.seg /data/polylog/service", dir: "/data/polylog"},
		"variable removed":  {mounts: "/disk", files: "/disk/polylog/1.seg /disk/polylog/service", dir: "/disk/polylog"},
		"unrelated volume":  {mounts: "/disk", files: "/disk/polylog/1.seg", dir: "/data"},
		"unrelated log":     {mounts: "/data", files: "/data/polylog/1.seg", dir: "/data"},
		"backup in /data":   {mounts: old, files: "/data/backup/1.seg " + own + "/1.seg", dir: own},
	} {
		c := New([]string{"POLYLOG_CONTAINER_GUESS=true", row.env}, t.TempDir())
		write := func(name, text string) {
			if err := errors.Join(os.MkdirAll(filepath.Dir(c.path(name)), 0o700), os.WriteFile(c.path(name), []byte(text), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		const line = "2 1 8:1 /var/lib/docker/volumes/%s/_data %s rw - ext4 /dev/sda1 rw\n"
		table := fmt.Sprintf(line, strings.Repeat("a", 64), "/data")
		for point := range strings.FieldsSeq(row.mounts) {
			table += fmt.Sprintf(line, "named", point)
			write(point+"/.keep", "")
		}
		write("/proc/self/mountinfo", table)
		for file := range strings.FieldsSeq(row.files) {
			write(file, "")
		}
		if row.configured == "" {
			row.configured = imageData
		}
		s := c.FindStorage(row.configured, "n1", row.isClustered)
		if cmp.Or(s.Dir, row.configured) != row.dir || strings.Join(s.NotImported, " ") != row.notImported ||
			!strings.Contains(s.Misplaced, row.misplaced) || row.misplaced == "" && s.Misplaced != "" {
			t.Errorf("%s: got %+v", name, s)
		}
	}
}
