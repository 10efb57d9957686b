package suggest

import "testing"

func TestProgramOf(t *testing.T) {
	t.Chdir("../../../../..")
	for path, want := range map[string]string{
		"ackproxy":                              "ackproxy report",
		"/usr/bin/ackproxy":                     "ackproxy report",
		"/my files/ackproxy-demo-1/ackproxy":    "'/my files/ackproxy-demo-1/ackproxy' report",
		"/tmp/go-build123/b001/exe/ackproxy":    "go run ./cmd/ackproxy report",
		"/tmp/go-build123/b001/ackproxy.test":   "ackproxy report",
		"/cache/go-build/0a/0a1b2c3-d/ackproxy": "go run ./cmd/ackproxy report",
	} {
		if got := programFromExecutablePath(path).Command("report"); got != want {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
}
