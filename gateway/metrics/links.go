package metrics

// Links holds the statistics of the shovels, federation links and bridges that a node runs.
type Links struct {
	States                map[string]int64
	Finished, Undelivered int64
}

// Link holds the statistics of one link.
type Link struct {
	Vhost, Name, Kind, Object, State string
	Backlog                          *int64 // nil if it is not known
	Moved, Undelivered               int64
}

var linkRows = []row{
	{
		Description{"polylog_links", "Shovels, federation links and bridges, by state: running, waiting or paused. Only the leader has any.", Gauge, []string{"state"}},
		func(s *Snapshot, out func(float64, ...string)) {
			for state, n := range s.Links.States {
				out(float64(n), state)
			}
		},
	},
	{
		Description{"polylog_links_messages_total", "Messages that links have taken from their sources for good.", Counter, nil},
		func(s *Snapshot, out func(float64, ...string)) { out(float64(s.Links.Finished)) },
	},
	{
		Description{"polylog_links_undelivered_total", "Those of them that went to __undelivered.", Counter, nil},
		func(s *Snapshot, out func(float64, ...string)) { out(float64(s.Links.Undelivered)) },
	},
}

// perLink returns a metric with a series for each link for which read returns a value.
func perLink(kind Kind, name, help string, read func(*Link) *int64) objectRow {
	return objectRow{Description{name, help, kind, []string{"vhost", "link", "kind", "object"}}, func(o *Objects, out func(int64, ...string)) {
		for i := range o.Links {
			if l := &o.Links[i]; read(l) != nil {
				out(*read(l), l.Vhost, l.Name, l.Kind, l.Object)
			}
		}
	}}
}

var (
	stateOfLinks = objectRow{
		Description{"polylog_link_state", "1 for the state that a link is in.", Gauge, []string{"vhost", "link", "kind", "object", "state"}},
		func(o *Objects, out func(int64, ...string)) {
			for _, l := range o.Links {
				out(1, l.Vhost, l.Name, l.Kind, l.Object, l.State)
			}
		},
	}
	backlogOfLinks = perLink(Gauge, "polylog_link_backlog_messages", "Messages that wait at a link's source.", func(l *Link) *int64 { return l.Backlog })
	movedByLinks   = perLink(Counter, "polylog_link_moved_total", "Messages that a link has carried.", func(l *Link) *int64 { return &l.Moved })
	keptByLinks    = perLink(Counter, "polylog_link_undelivered_total", "Messages that a link has put into __undelivered.", func(l *Link) *int64 { return &l.Undelivered })
)
