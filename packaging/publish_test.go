//go:build dist

package packaging

import (
	"net"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func wantRefusal(t *testing.T, want, script string, args ...string) {
	t.Helper()
	if out, err := exec.Command(script, args...).CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
		t.Errorf("%s %q: got %v and %s, want a refusal with %q", script, args, err, out, want)
	}
}

func TestReleaseNeedsItsTagAndTheDefaultImage(t *testing.T) {
	line := run(t, "..", "grep", "-m1", "image:", "cmd/ackproxy/internal/inject/sidecar.yaml")
	image, version, _ := strings.Cut(strings.Fields(line)[1], ":")
	run(t, ".", "./check-release.sh", "v"+version, image)
	wantRefusal(t, "the tag is", "./check-release.sh", "refs/heads/v"+version, image)
	wantRefusal(t, "the default image", "./check-release.sh", "v"+version, image+"-fork")
}

// writeDist writes what "make dist" would, for both processors, with a small file in place of the binary.
func writeDist(t *testing.T, program string) (dir string) {
	dir = t.TempDir()
	for _, arch := range []string{"amd64", "arm64"} {
		run(t, "image", "go", "run", ".", "-program", program, "-license", "../../LICENSE", "-arch", arch,
			"-tag", "ackproxy:1.2.3", "-o", dir+"/ackproxy_1.2.3_image_"+arch+".tar")
	}
	run(t, "..", ".ci/tool", "helm", "package", "--version=1.2.3", "-d", dir, "helm/ackproxy", "helm/ackproxy-inject")
	run(t, dir, "sh", "-c", "sha256sum ackproxy* > checksums.txt")
	return dir
}

func TestPublishToALocalRegistry(t *testing.T) {
	crane := strings.TrimSpace(run(t, "..", "sh", "-c", ".ci/tool -n crane 2>/dev/null"))
	address := testkit.UnusedAddress(t)
	registry := exec.CommandContext(t.Context(), crane, "registry", "serve", "--address", address)
	if err := registry.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { registry.Wait() })
	testkit.Eventually(t, "the registry", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})

	image := address + "/owner/repository"
	dist := writeDist(t, "go.mod")
	publish := func() []string {
		return regexp.MustCompile(`(?m)^[a-z-]+=sha256:.*\n`).FindAllString(run(t, ".", "./publish.sh", dist, image, "1.2.3"), -1)
	}
	digests := publish()
	if want := "image=" + run(t, ".", crane, "digest", image+":1.2.3"); len(digests) != 3 || digests[0] != want {
		t.Errorf("got %q, want %q and two charts", digests, want)
	}
	run(t, dist, "sh", "-c", "touch -t 200001010000 *.tgz") // a repeated job downloads the files again
	if again := publish(); !slices.Equal(again, digests) {
		t.Errorf("a second run has published %q, want still %q", again, digests)
	}

	for _, arch := range []string{"amd64", "arm64"} {
		if config := run(t, ".", crane, "config", "--platform=linux/"+arch, image+":1.2.3"); !strings.Contains(config, arch) {
			t.Errorf("got the image %s, want %s", config, arch)
		}
	}
	pulled := t.TempDir()
	for _, chart := range []string{"ackproxy", "ackproxy-inject"} {
		run(t, "..", ".ci/tool", "helm", "pull", "--plain-http", "--version=1.2.3", "-d", pulled, "oci://"+image+"/charts/"+chart)
		run(t, pulled, "cmp", chart+"-1.2.3.tgz", dist+"/"+chart+"-1.2.3.tgz")
	}

	wantRefusal(t, "exists with other contents", "./publish.sh", writeDist(t, "go.sum"), image, "1.2.3")
	run(t, dist, "truncate", "--size=1", "ackproxy-1.2.3.tgz")
	wantRefusal(t, "ackproxy-1.2.3.tgz: FAILED", "./publish.sh", dist, image+"-2", "1.2.3")
	run(t, dist, "sh", "-c", "sha256sum ackproxy* > checksums.txt")
	wantRefusal(t, "charts/ackproxy:1.2.3 exists with other contents", "./publish.sh", dist, image, "1.2.3")
}
