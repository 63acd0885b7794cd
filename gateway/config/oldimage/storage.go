package oldimage

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/polylog-broker/polylog/logstore/datadir"
)

const (
	// imageData is the image's data directory. It is an anonymous volume unless the user mounts one.
	imageData = "/data"
	// subdirectory holds Polylog's data in the old broker's volume.
	subdirectory = "polylog"
)

// DataVariables are the variables that move the old broker's data.
var DataVariables = []string{"KAFKA_LOG_DIRS", "KAFKA_CFG_LOG_DIRS", "KAFKA_LOG_DIR", "RABBITMQ_MNESIA_BASE", "RABBITMQ_MNESIA_DIR"}

var (
	// dataPaths are where the old images store data. A volume may also be mounted at a parent.
	dataPaths = []string{
		"/var/lib/rabbitmq/mnesia", "/bitnami/rabbitmq/mnesia", "/var/lib/kafka/data", "/bitnami/kafka/data", "/kafka/data",
		"/tmp/kafka-logs", "/tmp/kraft-combined-logs", "/mosquitto/data", "/var/lib/mosquitto",
		"/opt/bitnami/rabbitmq/.rabbitmq/mnesia",
	}
	// generalPaths are never mistaken for the old broker's volume.
	generalPaths = []string{"/", "/tmp", "/var", "/var/lib", "/opt", imageData}
	// anonymousVolume matches the host paths of volumes that an engine has named at random.
	anonymousVolume = regexp.MustCompile(`/[0-9a-f]{64}(/_data)?$`)
	// notData matches the entries of a volume that hold no messages of the old broker.
	notData = regexp.MustCompile(`^(\..*|lost\+found|conf|config|log|` + subdirectory + `(-.*)?)$`)
)

// Storage says where the broker stores its data.
type Storage struct {
	// Dir replaces the configured directory, unless it is empty.
	Dir string
	// Misplaced says why a volume goes unused, if that puts data at risk.
	Misplaced string
	// NotImported lists the volumes that hold the old broker's data.
	NotImported []string

	serviceDir string // replaces Dir if another service is using that; see Claim
}

// FindStorage chooses the data directory. It prefers a configured directory other than /data, then
// existing data, then a volume that the user mounted at /data, then the old broker's volume.
func (c Container) FindStorage(configured, node string, isClustered bool) Storage {
	if !c.isImage() {
		return Storage{}
	}
	s, mounts := Storage{}, c.mounts()
	volumes := c.oldVolumes(mounts, node)
	var existing []string
	for _, volume := range volumes {
		if strings.HasPrefix(path.Clean(configured)+"/", volume+"/") || c.isSame(volume, configured) && c.isUsed(configured) {
			continue
		}
		if c.hasEntry(volume, isLogFile) { // the volume used to be mounted at /data
			existing = append(existing, volume)
		} else if c.hasOldData(volume, 2) {
			s.NotImported = append(s.NotImported, volume)
		}
		for _, name := range []string{subdirectory + "-" + node, c.serviceName(volume, node), subdirectory} {
			if dir := path.Join(volume, name); c.isUsed(dir) {
				existing = append(existing, dir)
			}
		}
	}
	// The old broker's volume may have been moved to /data.
	for _, name := range []string{subdirectory + "-" + node, subdirectory} {
		if dir := path.Join(imageData, name); !c.isUsed(imageData) && c.isClaimed(dir) {
			existing = append(existing, dir)
		}
	}
	if path.Clean(configured) != imageData || volumes == nil && existing == nil {
		return s
	}
	const atRisk = "the data is in /data, which is lost when the container is removed, because "
	writable := slices.IndexFunc(volumes, func(v string) bool { return unix.Access(c.path(v), unix.W_OK|unix.X_OK) == nil })
	switch {
	case existing != nil && c.isUsed(imageData):
		s.Misplaced = fmt.Sprintf("both /data and %s hold a log, and only /data is served", existing[0])
	case existing != nil:
		s.Dir = existing[0]
	case mounts[imageData].byUser:
	case c.isUsed(imageData):
		s.Misplaced = atRisk + "an existing log is not moved to " + path.Join(volumes[0], subdirectory)
	case writable < 0:
		s.Misplaced = atRisk + "the broker cannot write to " + volumes[0]
	case isClustered: // the nodes may share one volume
		s.Dir = path.Join(volumes[writable], subdirectory+"-"+node)
	default:
		s.Dir = path.Join(volumes[writable], subdirectory)
	}
	if volume := path.Dir(s.Dir); slices.Contains(volumes, volume) {
		s.serviceDir = path.Join(volume, c.serviceName(volume, node))
	}
	return s
}

// isClaimed reports whether a broker has chosen dir in an old broker's volume.
func (c Container) isClaimed(dir string) bool {
	return c.hasEntry(dir, func(name string) bool { return name == ownerFile })
}

// isSame reports whether two paths lead to one directory, such as a volume that is mounted twice.
func (c Container) isSame(a, b string) bool {
	first, _ := os.Stat(c.path(a))
	second, _ := os.Stat(c.path(b))
	return os.SameFile(first, second)
}

// isUsed reports whether a directory has a log, or a part of one.
// An unreadable directory counts, so that the start fails instead of creating a second log.
func (c Container) isUsed(dir string) bool {
	return c.isDir(dir) && unix.Access(c.path(dir), unix.R_OK) != nil || c.hasEntry(dir, isLogFile)
}

func isLogFile(name string) bool {
	suffix := path.Ext(name)
	return suffix == datadir.SegmentSuffix || suffix == datadir.CheckpointSuffix || name == datadir.Restoring
}

// hasOldData reports whether dir may hold the old broker's data. It searches depth levels of
// subdirectories, because setup scripts and nested mounts leave empty ones.
func (c Container) hasOldData(dir string, depth int) bool {
	return c.hasEntry(dir, func(name string) bool {
		entry := path.Join(dir, name)
		canSearch := depth > 0 && c.isDir(entry) && unix.Access(c.path(entry), unix.R_OK) == nil
		return !notData.MatchString(name) && (!canSearch || c.hasOldData(entry, depth-1))
	})
}

func (c Container) hasEntry(dir string, counts func(name string) bool) bool {
	entries, _ := os.ReadDir(c.path(dir)) // a missing directory has no entries
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return counts(e.Name()) })
}

// oldVolumes returns the persistent volumes that contain a data path of the old broker.
func (c Container) oldVolumes(mounts map[string]mount, node string) (volumes []string) {
	var paths []string
	for _, name := range DataVariables {
		paths = append(paths, strings.Split(c.Env[name], ",")...)
	}
	properties := c.KafkaProperties()
	paths = append(paths, strings.Split(cmp.Or(properties["log.dirs"], properties["log.dir"]).Value, ",")...)
	paths = append(paths, c.ReadMosquitto().dataPath)
	paths = append(paths, dataPaths...)
	// A volume with a log stays in use after the setting that named it has been removed.
	for _, point := range slices.Sorted(maps.Keys(mounts)) {
		if c.isClaimed(path.Join(point, subdirectory)) || c.isClaimed(path.Join(point, subdirectory+"-"+node)) {
			paths = append(paths, point)
		}
	}
	for _, dir := range paths {
		for dir = path.Join("/", strings.TrimSpace(dir)); !slices.Contains(generalPaths, dir); dir = path.Dir(dir) {
			// Our image has none of these paths. Without a mount table, any that exists is a volume.
			if m := mounts[dir]; (mounts == nil || m.byUser && !m.inMemory) && c.isDir(dir) {
				if !slices.Contains(volumes, dir) {
					volumes = append(volumes, dir)
				}
				break
			}
		}
	}
	return volumes
}

type mount struct{ byUser, inMemory bool }

// mounts returns the mount table by mount point, or nil if there is none.
func (c Container) mounts() map[string]mount {
	text, err := os.ReadFile(c.path("/proc/self/mountinfo"))
	if err != nil {
		return nil
	}
	mounts := map[string]mount{}
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 4 {
			source, point := fields[3], strings.ReplaceAll(fields[4], `\040`, " ")
			// A bind mount of a directory in the host's tmpfs outlives the container.
			mounts[point] = mount{!anonymousVolume.MatchString(source), source == "/" && strings.Contains(line, " - tmpfs ")}
		}
	}
	return mounts
}
