package importer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/polylog-broker/polylog/gateway/internal/api/confluent"
)

// Schemas imports a schema registry with its ids.
type Schemas struct {
	*Job
	Vhost               string
	URL, User, Password string // of the source
	Client              *http.Client

	seen         map[subjectVersion]bool
	added, known int64
}

type subjectVersion struct {
	subject string
	version int
}

// sourceAnswerMax bounds an answer of the source.
const sourceAnswerMax = 64 << 20

// Run copies each version after those that it refers to, and then the levels of compatibility.
func (s *Schemas) Run(ctx context.Context) (Summary, error) {
	s.seen = map[subjectVersion]bool{}
	if err := s.ask(ctx, http.MethodGet, "config", nil, nil); err != nil {
		return nil, err
	}
	var subjects []string
	if err := s.fetch(ctx, "/subjects?deleted=true", &subjects); err != nil {
		return nil, err
	}
	slices.Sort(subjects)
	var err error
	for i := 0; i < len(subjects) && err == nil; i++ {
		err = s.orLeave(ctx, fmt.Sprintf("subject %q", subjects[i]), s.copySubject(ctx, subjects[i]))
	}
	if err == nil {
		err = s.orLeave(ctx, "the registry's level of compatibility", s.copyLevel(ctx, "config"))
	}
	return Summary{{"SUBJECTS", "VERSIONS", "COPIED", "HERE ALREADY"}, {int64(len(subjects)), int64(len(s.seen)), s.added, s.known}}, err
}

func (s *Schemas) copySubject(ctx context.Context, subject string) error {
	var all, live []int
	path := "/subjects/" + url.PathEscape(subject) + "/versions"
	if err := s.fetch(ctx, path+"?deleted=true", &all); err != nil {
		return err
	}
	if s.DryRun {
		s.sayf("subject %q has the versions %v", subject, all)
	}
	if err := s.fetch(ctx, path, &live); err != nil && !hasStatus(err, http.StatusNotFound) {
		return err
	}
	for _, version := range all {
		if err := s.copyVersion(ctx, subjectVersion{subject, version}, new(!slices.Contains(live, version))); err != nil {
			return err
		}
	}
	return s.copyLevel(ctx, "config/"+url.PathEscape(subject))
}

// copyVersion leaves a version that it cannot copy. isDeleted is nil for one that a reference names;
// that version is copied once more in its subject's turn.
func (s *Schemas) copyVersion(ctx context.Context, v subjectVersion, isDeleted *bool) error {
	wasSeen := s.seen[v]
	if wasSeen && (isDeleted == nil || !*isDeleted) {
		return nil
	}
	s.seen[v] = true
	var d confluent.Document
	var result struct{ New bool }
	err := s.fetch(ctx, "/subjects/"+url.PathEscape(v.subject)+"/versions/"+strconv.Itoa(v.version)+"?deleted=true", &d)
	for i := 0; err == nil && i < len(d.References); i++ {
		if r := d.References[i]; r.Version > 0 {
			err = s.copyVersion(ctx, subjectVersion{r.Subject, r.Version}, nil)
		}
	}
	d.Subject, d.Version, d.Deleted = v.subject, v.version, d.Deleted || isDeleted != nil && *isDeleted
	if err == nil && s.DryRun {
		result.New, err = s.foresee(ctx, &d)
	} else if err == nil {
		err = s.ask(ctx, http.MethodPost, "import", d, &result)
	}
	if s.Done.Add(1); err == nil && result.New && !wasSeen {
		s.added++
	} else if err == nil && !wasSeen {
		s.known++
	}
	return s.orLeave(ctx, fmt.Sprintf("version %d of the subject %q", v.version, v.subject), err)
}

// foresee reports whether a version would be new here, and fails if its id is another schema's.
func (s *Schemas) foresee(ctx context.Context, d *confluent.Document) (isNew bool, err error) {
	var uses []struct {
		Subject string
		Version int
	}
	err = s.ask(ctx, http.MethodGet, "schemas/ids/"+strconv.Itoa(d.ID)+"/versions?deleted=true", nil, &uses)
	if err != nil || len(uses) == 0 {
		return true, ignoreNotFound(err)
	}
	var found confluent.Document
	err = s.ask(ctx, http.MethodPost, "subjects/"+url.PathEscape(uses[0].Subject)+"?deleted=true", d, &found)
	if hasStatus(err, http.StatusNotFound) {
		return false, lastingf("the id %d belongs to another schema here", d.ID)
	}
	for _, use := range uses {
		if use.Subject == d.Subject && use.Version == d.Version {
			return false, err
		}
	}
	return true, err
}

func ignoreNotFound(err error) error {
	if hasStatus(err, http.StatusNotFound) {
		return nil
	}
	return err
}

func (s *Schemas) copyLevel(ctx context.Context, path string) error {
	var source map[string]any
	if err := s.fetch(ctx, "/"+path, &source); err != nil {
		return ignoreNotFound(err)
	}
	for name, value := range source {
		if slices.Contains(confluent.UnservedSettings, name) && value != nil && value != "" {
			s.warnOnce("the setting %s of %s is not copied", name, path)
		}
	}
	var here map[string]any
	level, _ := source["compatibilityLevel"].(string)
	if err := ignoreNotFound(s.ask(ctx, http.MethodGet, path, nil, &here)); err != nil || level == "" || s.DryRun || here["compatibilityLevel"] == level {
		return err
	}
	return s.ask(ctx, http.MethodPut, path, map[string]string{"compatibility": level}, nil)
}

// ask calls the node's registry. The body and the answer may be nil.
func (s *Schemas) ask(ctx context.Context, method, path string, body, answer any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	return s.persist(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
		defer cancel()
		got, err := s.Call(ctx, method, confluent.ManagementPrefix+"vhosts/"+url.PathEscape(s.Vhost)+"/"+path, text)
		if err != nil || answer == nil {
			return err
		}
		return json.Unmarshal(got, answer)
	})
}

// fetch reads from the source.
func (s *Schemas) fetch(ctx context.Context, path string, answer any) error {
	return s.persist(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, answerTimeout)
		defer cancel()
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.URL+path, nil)
		if err != nil {
			return lasting{err}
		}
		if req.Header.Set("Accept", "application/vnd.schemaregistry.v1+json, application/json"); s.User != "" {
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
			return &StatusError{res.StatusCode, fmt.Errorf("the source answers %s: %.300s", path, cmp.Or(refusal.Message, res.Status))}
		}
		err = body.Decode(answer)
		if errors.As(err, new(*json.SyntaxError)) || errors.As(err, new(*json.UnmarshalTypeError)) {
			return lastingf("the source's answer to %s is not that of a schema registry", path)
		}
		return err
	})
}
