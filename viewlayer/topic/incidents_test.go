package topic

import (
	"slices"
	"strconv"
	"testing"
	"time"
)

func TestIncidentsAreSummedBoundedAndTakenOnce(t *testing.T) {
	t.Parallel()
	c := openCatalog(openStore(t), time.Now)
	for i := range 3 * IncidentsMax {
		c.NoteIncident(IncidentPacketSize, "/", strconv.Itoa(i), 1, nil)
		c.NoteIncident(IncidentMissed, "/", "orders", 2, func() string { return "reader " + strconv.Itoa(i) })
		c.NoteIncident(IncidentOvertaken, "/", "orders", 0, nil)
	}
	taken, want := c.TakeIncidents(), Incident{IncidentMissed, "/", "orders", 6 * IncidentsMax, "reader 0"}
	if len(taken) != IncidentsMax+1 || !slices.Contains(taken, want) {
		t.Errorf("%d incidents were taken, and %v is among them: %t", len(taken), want, slices.Contains(taken, want))
	}
	if again := c.TakeIncidents(); again != nil {
		t.Errorf("%d incidents were taken again", len(again))
	}
}
