package importer

// An import sees its source through one protocol, and a Polylog has more than any protocol shows.
// So each import finds out whether its source is a Polylog, and then warns of what it does not
// carry (docs/internals/imports.md#polylog-as-the-source).

const wholeMove = "a backup moves a whole vhost (docs/operate/sizing.md#split-vhosts-over-clusters)"

// WarnOfPolylog says that the source is a Polylog, and what the import lacks of it.
func (j *Job) WarnOfPolylog(lacks string) {
	j.fromPolylog.Store(true)
	j.WarnOnce("the source is a Polylog, and this import does NOT carry: %s. Only %s", lacks, wholeMove)
}

// IsFromPolylog reports whether WarnOfPolylog was called.
func (j *Job) IsFromPolylog() bool { return j.fromPolylog.Load() }

// Remind repeats in short that the source is a Polylog. It belongs below the summary, which would
// otherwise look complete.
func (j *Job) Remind() {
	if j.fromPolylog.Load() {
		j.Warn("this import carries only a part of a Polylog, so read the warnings above before you delete anything at the source; " + wholeMove)
	}
}
