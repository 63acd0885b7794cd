// Package schemas imports subjects and versions from a schema registry, preserving schema IDs
// (docs/develop/schemas.md). Start with Schemas.Run.
package schemas

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/management/confluent"
	"github.com/polylog-broker/polylog/internal/errtype"
)

type Schemas struct {
	*importer.Job
	Vhost               string
	URL, User, Password string // the source's address and credentials
	Client              *http.Client

	seen         map[subjectVersion]bool
	foreseen     map[subjectVersion]confluent.Document // the versions that a dry run would have imported
	reserved     int                                   // the highest reserved id
	ownLevels    []string                              // the compatibility levels that only the node has
	added, known int64
}

type subjectVersion struct {
	subject string
	version int
}

func (v subjectVersion) String() string {
	return fmt.Sprintf("version %d of the subject %q", v.version, v.subject)
}

// sourceAnswerMax limits the size of a response from the source.
const sourceAnswerMax = 64 << 20

// Run copies each version after those that it refers to, and then the compatibility levels.
func (s *Schemas) Run(ctx context.Context) (importer.Summary, error) {
	s.seen, s.foreseen = map[subjectVersion]bool{}, map[subjectVersion]confluent.Document{}
	if err := s.ask(ctx, http.MethodGet, "config", nil, nil); err != nil {
		return nil, err
	}
	var subjects []string
	if err := s.fetch(ctx, "/subjects?deleted=true", &subjects); err != nil {
		return nil, err
	}
	slices.Sort(subjects)
	var err error
	if len(subjects) == 0 && !s.DryRun {
		err = s.reserveUpTo(ctx, 0)
	}
	for i := 0; i < len(subjects) && err == nil; i++ {
		err = s.OrLeave(ctx, subjectObject(subjects[i]), s.copySubject(ctx, subjects[i]))
	}
	if err == nil {
		err = s.OrLeave(ctx, "the registry's level of compatibility", s.copyLevel(ctx, "config"))
	}
	if err == nil {
		err = s.warnOfRemoved(ctx, subjects)
	}
	return importer.Summary{{"SUBJECTS", "VERSIONS", "COPIED", "HERE ALREADY"}, {int64(len(subjects)), int64(len(s.seen)), s.added, s.known}}, err
}

// warnOfRemoved names the subjects, versions and levels that only the node has. atSource is sorted.
func (s *Schemas) warnOfRemoved(ctx context.Context, atSource []string) error {
	var here, subjects, versions []string
	if err := s.ask(ctx, http.MethodGet, "subjects", nil, &here); err != nil {
		return err
	}
	for _, subject := range here {
		if _, has := slices.BinarySearch(atSource, subject); !has {
			subjects = append(subjects, strconv.Quote(subject))
			continue
		}
		var numbers []int
		if err := importer.IgnoreNotFound(s.ask(ctx, http.MethodGet, "subjects/"+url.PathEscape(subject)+"/versions", nil, &numbers)); err != nil {
			return err
		}
		for _, n := range numbers {
			if v := (subjectVersion{subject, n}); !s.seen[v] && !s.IsLeft(subjectObject(subject)) {
				versions = append(versions, v.String())
			}
		}
	}
	s.WarnOfOnlyHere("subjects", subjects)
	s.WarnOfOnlyHere("versions", versions)
	s.WarnOfOnlyHere("levels of compatibility", s.ownLevels)
	return nil
}

func subjectObject(name string) string { return fmt.Sprintf("subject %q", name) }

func (s *Schemas) copySubject(ctx context.Context, subject string) error {
	var all, live []int
	path := "/subjects/" + url.PathEscape(subject) + "/versions"
	if err := s.fetch(ctx, path+"?deleted=true", &all); err != nil {
		return err
	}
	if s.DryRun {
		s.Sayf("subject %q has the versions %v", subject, all)
	}
	if err := s.fetch(ctx, path, &live); err != nil && !importer.HasStatus(err, http.StatusNotFound) {
		return err
	}
	for _, version := range all {
		if err := s.copyVersion(ctx, subjectVersion{subject, version}, new(!slices.Contains(live, version))); err != nil {
			return err
		}
	}
	return s.copyLevel(ctx, "config/"+url.PathEscape(subject))
}

// copyVersion copies one version, and skips it if that fails. isDeleted is nil for a version that a
// reference names. Such a version is copied again when its own subject is imported.
func (s *Schemas) copyVersion(ctx context.Context, v subjectVersion, isDeleted *bool) error {
	wasSeen := s.seen[v]
	if wasSeen && (isDeleted == nil || !*isDeleted) {
		return nil
	}
	s.seen[v] = true
	var d confluent.Document
	var result confluent.Imported
	err := s.fetch(ctx, "/subjects/"+url.PathEscape(v.subject)+"/versions/"+strconv.Itoa(v.version)+"?deleted=true", &d)
	if err == nil && !strings.HasPrefix(v.subject, ":.") { // a context has its own ids
		err = s.reserve(ctx, d.ID)
	}
	for i := 0; err == nil && i < len(d.References); i++ {
		if to := &d.References[i]; to.Version == -1 { // the newest version at the source
			var newest confluent.Document
			err = s.fetch(ctx, "/subjects/"+url.PathEscape(to.Subject)+"/versions/latest", &newest)
			to.Version = newest.Version
		}
		if r := (subjectVersion{d.References[i].Subject, d.References[i].Version}); r.version > 0 {
			// Locally, that version may be a different schema, which would change this schema's meaning.
			if err = s.copyVersion(ctx, r, nil); err == nil && s.IsLeft(r.String()) {
				err = importer.Permanentf("it refers to %v, which is not imported", r)
			}
		}
	}
	d.Subject, d.Version, d.Deleted = v.subject, v.version, d.Deleted || isDeleted != nil && *isDeleted
	if err == nil && s.DryRun {
		s.foreseen[v] = d
		err = s.ask(ctx, http.MethodPost, "import/check", confluent.Foreseen{Document: d, Assumed: s.sourcesOf(d, map[subjectVersion]bool{})}, &result)
	} else if err == nil {
		err = s.ask(ctx, http.MethodPost, "import", d, &result)
	}
	s.Done.Add(1)
	if result.Opaque != "" {
		s.WarnOnce("%v keeps its id and text, but cannot be parsed here, so schema.validation=payload REFUSES its records: %s", v, result.Opaque)
	}
	if err == nil && result.New && !wasSeen {
		s.added++
	} else if err == nil && !wasSeen {
		s.known++
	}
	return s.OrLeave(ctx, v.String(), err)
}

// sourcesOf returns the versions of a dry run that a schema refers to, directly or not.
func (s *Schemas) sourcesOf(d confluent.Document, taken map[subjectVersion]bool) (all []confluent.Document) {
	for _, r := range d.References {
		v := subjectVersion{r.Subject, r.Version}
		if source, has := s.foreseen[v]; has && !taken[v] {
			taken[v] = true
			all = append(append(all, source), s.sourcesOf(source, taken)...)
		}
	}
	return all
}

// futureIDs is how many ids are left to the source, whose clients keep registering schemas. If both
// registries assigned one id, consumers would decode records with the wrong schema.
const futureIDs = 1_000_000

// reserve keeps new local schemas from using the source's ids. Records refer to those ids even if
// their versions were skipped or permanently deleted. The first call asks the source for its
// highest id.
func (s *Schemas) reserve(ctx context.Context, id int) error {
	if s.DryRun || id <= s.reserved {
		return nil
	}
	var source confluent.Document
	if s.reserved == 0 {
		_ = s.fetch(ctx, "/schemas/ids/"+strconv.Itoa(id)+"?fetchMaxId=true", &source) // not every registry reports its highest id
	}
	return s.reserveUpTo(ctx, max(id, source.MaxID))
}

func (s *Schemas) reserveUpTo(ctx context.Context, highest int) error {
	s.reserved = highest
	upTo := max(s.reserved, min(s.reserved+futureIDs, math.MaxInt32/2))
	err := s.ask(ctx, http.MethodPost, "import/ids", confluent.Document{MaxID: upTo}, nil)
	if importer.HasStatus(err, http.StatusNotFound) {
		s.WarnOnce("this broker cannot reserve ids, so a new schema may get the id of a version that is not imported")
		return nil
	} else if err != nil {
		s.reserved = 0
	}
	return err
}

func (s *Schemas) copyLevel(ctx context.Context, path string) error {
	var source map[string]any
	if err := importer.IgnoreNotFound(s.fetch(ctx, "/"+path, &source)); err != nil {
		return err
	}
	for name, value := range source {
		if slices.Contains(confluent.UnservedSettings, name) && value != nil && value != "" {
			s.WarnOnce("the setting %s of %s is not copied", name, path)
		}
	}
	var here map[string]any
	if err := importer.IgnoreNotFound(s.ask(ctx, http.MethodGet, path, nil, &here)); err != nil {
		return err
	}
	level, _ := source["compatibilityLevel"].(string)
	own, _ := here["compatibilityLevel"].(string)
	if level == "" && own != "" && path != "config" {
		s.ownLevels = append(s.ownLevels, own+" at /"+path)
	}
	if level == "" || level == own || s.DryRun {
		return nil
	}
	return s.ask(ctx, http.MethodPut, path, map[string]string{"compatibility": level}, nil)
}

// ask calls the node's registry. The body and the answer may be nil.
func (s *Schemas) ask(ctx context.Context, method, path string, body, answer any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	return s.Persist(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, importer.NodeTimeout)
		defer cancel()
		got, err := s.Call(ctx, method, confluent.ManagementPrefix+"vhosts/"+url.PathEscape(s.Vhost)+"/"+path, text)
		if err != nil || answer == nil {
			return err
		}
		return json.Unmarshal(got, answer)
	})
}

func (s *Schemas) fetch(ctx context.Context, path string, answer any) error {
	return s.Persist(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
		defer cancel()
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.URL+path, nil)
		if err != nil {
			return importer.Permanent{Err: err}
		}
		req.Header.Set("Accept", "application/vnd.schemaregistry.v1+json, application/json")
		if s.User != "" {
			req.SetBasicAuth(s.User, s.Password)
		}
		res, err := s.Client.Do(req)
		if err != nil {
			return fmt.Errorf("asking the source: %w", err)
		}
		defer res.Body.Close() // it was only read
		body := json.NewDecoder(io.LimitReader(res.Body, sourceAnswerMax))
		if res.StatusCode != http.StatusOK {
			var refusal struct{ Message string }
			body.Decode(&refusal) // the status is enough if this fails
			return &importer.StatusError{Status: res.StatusCode, Err: fmt.Errorf("the source answers %s: %.300s", path, cmp.Or(refusal.Message, res.Status))}
		}
		err = body.Decode(answer)
		if errtype.Is[*json.SyntaxError](err) || errtype.Is[*json.UnmarshalTypeError](err) {
			return importer.Permanentf("the source's response to %s does not come from a schema registry", path)
		}
		return err
	})
}
