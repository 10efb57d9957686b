// Package registry runs a real schema registry for tests: Apicurio, from its artifact at Maven Central, with Confluent's
// API and its data in memory.
package registry

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// Version is the release that the tests run.
const Version = "2.3.1.Final"

const (
	artifactName   = "apicurio-registry-app-" + Version
	artifactSHA256 = "be3a1b4358cf0e4a1b11a8a4dca04ea9c25f575fb70a9fc93d3f2df0f8fbbfd8"
	startTimeout   = 5 * time.Minute
)

// Install returns the path of the registry's jar. If the cache does not have it, Maven downloads it.
func Install(ctx context.Context) (string, error) {
	cached, err := kafka.Cached(artifactName, func(dir string) error {
		if err := kafka.Need("mvn", "maven"); err != nil {
			return err
		}

		err := kafka.Run(ctx, "mvn", "-q", "-B", "-ntp", "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy",
			"-Dartifact=io.apicurio:apicurio-registry-app:"+Version+":tar.gz:all", "-DoutputDirectory="+dir)
		if err != nil {
			return err
		}
		return unpack(ctx, filepath.Join(dir, artifactName+"-all.tar.gz"))
	})
	return filepath.Join(cached, artifactName+"-runner.jar"), err
}

// unpack replaces the archive by its content.
func unpack(ctx context.Context, archive string) error {
	data, err := os.ReadFile(archive)
	if err != nil {
		return err
	}
	if sum := fmt.Sprintf("%x", sha256.Sum256(data)); sum != artifactSHA256 {
		return fmt.Errorf("%s has the SHA-256 %s; want %s", filepath.Base(archive), sum, artifactSHA256)
	}

	if err := kafka.Run(ctx, "tar", "-xzf", archive, "-C", filepath.Dir(archive)); err != nil {
		return err
	}
	return os.Remove(archive)
}

// Server is a registry on loopback, without authentication. The caller must call Stop.
type Server struct {
	URL string // for schema.registry.url

	logPath string
	process *kafka.Process
}

// Start starts an empty registry. dir is for its log, and the caller keeps it.
func Start(ctx context.Context, dir string) (*Server, error) {
	jar, err := Install(ctx)
	if err := errors.Join(err, kafka.Need("java", "JDK 25")); err != nil {
		return nil, err
	}
	port, err := testkit.ReservePorts(1)
	if err != nil {
		return nil, err
	}

	s := &Server{URL: fmt.Sprintf("http://127.0.0.1:%d/apis/ccompat/v6", port), logPath: filepath.Join(dir, "registry.log")}
	log, err := os.Create(s.logPath)
	if err != nil {
		return nil, err
	}
	defer log.Close() // the child has its own descriptor

	args := []string{"-Xmx300m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dquarkus.http.host=127.0.0.1",
		fmt.Sprint("-Dquarkus.http.port=", port), "-jar", jar}
	s.process, err = kafka.Start("java", args, kafka.ProcessOptions{Output: log, Dir: dir})
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := s.process.Until(ctx, "the schema registry", s.isReady); err != nil {
		return nil, errors.Join(fmt.Errorf("%w\n%s", err, s.Logs(40)), s.Stop())
	}
	return s, nil
}

func (s *Server) isReady(ctx context.Context) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.URL+"/subjects", nil)
	if err != nil {
		return false
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// Logs returns the last lines of the log.
func (s *Server) Logs(lines int) string { return kafka.Tail(s.logPath, lines) }

// Stop ends the registry, which forgets its schemas.
func (s *Server) Stop() error { return s.process.Kill() }
