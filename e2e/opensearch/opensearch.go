// Package opensearch runs a real OpenSearch server for tests. It needs a JDK and Maven.
package opensearch

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

var (
	//go:embed pom.xml
	pom []byte
	//go:embed SingleNode.java
	mainClass []byte
)

const startTimeout = 5 * time.Minute

// Server is a running OpenSearch.
type Server struct{ URL string }

// Start starts a server that ends with the test.
func Start(t *testing.T) *Server {
	t.Helper()
	jars, err := kafka.Dependencies(t.Context(), "opensearch", pom)
	if err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	source := filepath.Join(home, "SingleNode.java")
	if err := os.WriteFile(source, mainClass, 0o600); err != nil {
		t.Fatal(err)
	}
	port := testkit.Ports(t, 2)
	args := []string{"-Xmx1g", "-XX:TieredStopAtLevel=1", "-cp", filepath.Join(jars, "*"), source, home, strconv.Itoa(port), strconv.Itoa(port + 1)}
	process, err := kafka.Start("java", args, kafka.ProcessOptions{Output: t.Output()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = process.Kill() })

	s := &Server{URL: fmt.Sprintf("http://127.0.0.1:%d", port)}
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	err = process.Until(ctx, "OpenSearch to start", func(ctx context.Context) bool {
		_, err := s.request(ctx, http.MethodGet, "/_cluster/health?wait_for_status=green", "")
		return err == nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *Server) request(ctx context.Context, method, path, body string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, s.URL+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	}
	return text, err
}

// Index sends documents as a log shipper does. It returns the reason for each one that was refused.
func (s *Server) Index(t *testing.T, index string, documents ...string) (refusals []string) {
	t.Helper()
	var bulk strings.Builder
	for _, document := range documents {
		fmt.Fprintf(&bulk, "{\"create\":{}}\n%s\n", strings.TrimSpace(document))
	}
	text, err := s.request(t.Context(), http.MethodPost, "/"+index+"/_bulk?refresh=true", bulk.String())
	if err != nil {
		t.Fatal(err)
	}
	var response struct {
		Items []struct {
			Create struct{ Error json.RawMessage }
		}
	}
	if err := json.Unmarshal(text, &response); err != nil || len(response.Items) != len(documents) {
		t.Fatalf("want %d results, got error %v and %s", len(documents), err, text)
	}
	for _, item := range response.Items {
		if item.Create.Error != nil {
			refusals = append(refusals, string(item.Create.Error))
		}
	}
	return refusals
}
