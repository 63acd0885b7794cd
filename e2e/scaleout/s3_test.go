package scaleout

import (
	"bytes"
	"encoding/xml"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// uploadTime is how long the mock takes to answer an upload that it has received.
const uploadTime = 50 * time.Millisecond

// mockS3 serves a broker's requests from memory, and checks no signature.
type mockS3 struct {
	objects             sync.Map // bytes by name
	puts, gets, deletes atomic.Int64
	uploaded            atomic.Int64 // bytes
}

func (s *mockS3) deleteBatch(w io.Writer, request io.Reader) {
	type entry struct{ Key string }
	var asked struct{ Object []entry }
	xml.NewDecoder(request).Decode(&asked) // the broker reports an answer that lacks an object
	for _, o := range asked.Object {
		s.objects.Delete(o.Key)
	}
	xml.NewEncoder(w).Encode(struct {
		XMLName xml.Name `xml:"DeleteResult"`
		Deleted []entry
	}{Deleted: asked.Object})
}

// listen serves at an IP address until the test ends, and returns the endpoint.
func (s *mockS3) listen(t *testing.T, ip string) string {
	l, err := net.Listen("tcp", ip+":0")
	must(t, err)
	server := &http.Server{Handler: s}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	return "http://" + l.Addr().String()
}

func (s *mockS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch name := strings.TrimPrefix(r.URL.Path, "/"+harness.S3Bucket+"/"); {
	case r.Method == http.MethodPut:
		s.puts.Add(1)
		data, err := io.ReadAll(r.Body)
		s.uploaded.Add(int64(len(data)))
		if err != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		time.Sleep(uploadTime)
		s.objects.Store(name, data)
	case r.Method == http.MethodDelete:
		s.deletes.Add(1)
		s.objects.Delete(name)
		w.WriteHeader(http.StatusNoContent)
	case r.URL.Query().Has("delete"):
		s.deletes.Add(1)
		s.deleteBatch(w, r.Body)
	case r.URL.Query().Has("list-type"):
		s.list(w, r.URL.Query().Get("prefix"))
	default:
		s.gets.Add(1)
		if data, ok := s.objects.Load(name); ok {
			http.ServeContent(w, r, "", time.Unix(1, 0), bytes.NewReader(data.([]byte)))
		} else {
			http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
		}
	}
}

func (s *mockS3) list(w io.Writer, prefix string) {
	type entry struct {
		Key  string
		Size int
	}
	var result struct {
		XMLName  xml.Name `xml:"ListBucketResult"`
		Contents []entry
	}
	for name, data := range s.objects.Range {
		if strings.HasPrefix(name.(string), prefix) {
			result.Contents = append(result.Contents, entry{name.(string), len(data.([]byte))})
		}
	}
	xml.NewEncoder(w).Encode(result) // the broker reports a broken answer
}
