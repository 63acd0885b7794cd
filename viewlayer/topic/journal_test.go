package topic

import (
	"slices"
	"strconv"
	"testing"
	"time"
)

func TestJournalReachesBackAsFarAsThereAreTopics(t *testing.T) {
	t.Parallel()
	s := openStore(t)
	here, elsewhere := openCatalog(s, time.Now), openCatalog(s, time.Now)
	_, start, complete := here.Journal().Since(0, "v")
	if complete {
		t.Fatal("the journal reaches back to position 0")
	}
	var names []string
	var made []*Topic
	for i := range 2 * journalMin {
		created, err := elsewhere.Create(t.Context(), Spec{Namespace: "v", Name: strconv.Itoa(i), Partitions: 1})
		if err != nil {
			t.Fatal(err)
		}
		names, made = append(names, created.Name), append(made, created)
	}
	changed, middle, complete := here.Journal().Since(start, "other")
	if !complete || changed != nil {
		t.Errorf("another namespace gets %q, complete: %v", changed, complete)
	}
	if changed, _, _ = here.Journal().Since(start, "v"); !slices.Equal(changed, names) {
		t.Errorf("a second reader gets the creations %q", changed)
	}

	for _, created := range made {
		if err := elsewhere.Delete(t.Context(), created); err != nil {
			t.Fatal(err)
		}
	}
	changed, end, complete := here.Journal().Since(middle, "v")
	if complete {
		t.Errorf("without topics, the journal keeps the deletions %q", changed)
	}
	if _, next, complete := here.Journal().Since(end-journalMin-1, "v"); complete || next != end {
		t.Errorf("without topics, the journal keeps %d changes and ends at %d", len(here.journal.recent), next)
	}
	if changed, _, _ = here.Journal().Since(end-journalMin, "v"); !slices.Equal(changed, names[journalMin:]) {
		t.Errorf("the latest changes are %q", changed)
	}
}
