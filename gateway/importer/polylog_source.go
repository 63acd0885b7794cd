package importer

// An import sees its source through one protocol, but a Polylog source holds more than any one
// protocol shows. Each import therefore detects whether its source is Polylog, and then warns about
// what it does not copy (docs/internals/imports.md#polylog-as-the-source).

const wholeMove = "a backup moves a whole vhost (docs/operate/sizing.md#split-vhosts-over-clusters)"

// WarnOfPolylog warns that the source is Polylog, and lists what the import does not copy.
func (j *Job) WarnOfPolylog(lacks string) {
	j.fromPolylog.Store(true)
	j.WarnOnce("the source is a Polylog, and this import does NOT carry: %s. Only %s", lacks, wholeMove)
}

// IsFromPolylog reports whether WarnOfPolylog was called.
func (j *Job) IsFromPolylog() bool { return j.fromPolylog.Load() }

// Remind briefly repeats that the source is Polylog. Call it after the summary, which would
// otherwise look complete.
func (j *Job) Remind() {
	if j.fromPolylog.Load() {
		j.Warn("this import carries only a part of a Polylog, so read the warnings above before you delete anything at the source; " + wholeMove)
	}
}
