// Command image writes the container image as an archive for "docker load", without a daemon or a registry. The image
// has the same files and settings as the image of the Dockerfile. It is a module of its own, so that its libraries are
// not dependencies of ackproxy.
package main

import (
	"archive/tar"
	"bytes"
	"encoding/pem"
	"errors"
	"flag"
	"io"
	"log"
	"os"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

var (
	programPath = flag.String("program", "", "`file` of ackproxy for Linux")
	licensePath = flag.String("license", "", "`file` with the licence")
	arch        = flag.String("arch", "amd64", "processor of the program")
	tagName     = flag.String("tag", "", "`name:version` of the image")
	commit      = flag.String("commit", "unknown", "commit of the program")
	timestamp   = flag.Int64("time", 0, "time of all files, in seconds since 1970")
	outputPath  = flag.String("o", "image.tar", "`file` to write")
)

func main() {
	log.SetFlags(0)
	flag.Parse()
	if err := writeImage(); err != nil {
		log.Fatal(err)
	}
}

func writeImage() error {
	tag, err := name.NewTag(*tagName)
	if err != nil {
		return err
	}
	created := v1.Time{Time: time.Unix(*timestamp, 0).UTC()}
	layer, err := rootLayer(created.Time)
	if err != nil {
		return err
	}
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
		OS:           "linux",
		Architecture: *arch,
		Created:      created,
		RootFS:       v1.RootFS{Type: "layers"},
		Config:       config(tag.TagStr()),
	})
	if err == nil {
		image, err = mutate.Append(image, mutate.Addendum{Layer: layer, History: v1.History{Created: created}})
	}
	if err != nil {
		return err
	}
	return tarball.WriteToFile(*outputPath, tag, image)
}

func config(version string) v1.Config {
	return v1.Config{
		Entrypoint:   []string{"/ackproxy"},
		Cmd:          []string{"run"},
		User:         "1337:1337",
		WorkingDir:   "/var/lib/ackproxy",
		Volumes:      map[string]struct{}{"/var/lib/ackproxy": {}},
		Env:          []string{"ACKPROXY_LISTEN_BOOTSTRAP=0.0.0.0:19092", "ACKPROXY_ADMIN_LISTEN=0.0.0.0:9464"},
		ExposedPorts: map[string]struct{}{"19092/tcp": {}, "9464/tcp": {}},
		Labels: map[string]string{
			"org.opencontainers.image.title":       "ackproxy",
			"org.opencontainers.image.description": "A Kafka proxy for share groups that sees every acknowledgement",
			"org.opencontainers.image.licenses":    "Apache-2.0",
			"org.opencontainers.image.version":     version,
			"org.opencontainers.image.revision":    *commit,
		},
	}
}

func rootLayer(modified time.Time) (v1.Layer, error) {
	program, programErr := os.ReadFile(*programPath)
	license, licenseErr := os.ReadFile(*licensePath)
	errs := []error{programErr, licenseErr}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	add := func(path string, mode int64, owner int, data []byte) {
		headerErr := w.WriteHeader(&tar.Header{
			Name:    path,
			Mode:    mode,
			Uid:     owner,
			Gid:     owner,
			Size:    int64(len(data)),
			ModTime: modified,
		})
		_, err := w.Write(data)
		errs = append(errs, headerErr, err)
	}
	for _, dir := range []string{"etc/", "etc/ssl/", "etc/ssl/certs/", "var/", "var/lib/"} {
		add(dir, 0o755, 0, nil)
	}
	add("var/lib/ackproxy/", 0o755, 1337, nil)
	add("etc/ssl/certs/ca-certificates.crt", 0o644, 0, publicRoots())
	add("LICENSE", 0o644, 0, license)
	add("ackproxy", 0o755, 0, program)
	if err := errors.Join(append(errs, w.Close())...); err != nil {
		return nil, err
	}
	return tarball.LayerFromOpener(func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(archive.Bytes())), nil
	})
}

// publicRoots returns Mozilla's authorities. Those of the build machine may include private ones.
func publicRoots() (all []byte) {
	for root := range bundle.Roots() {
		if root.Constraint == nil { // PEM cannot express limited trust
			all = append(all, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return all
}
