//go:build linux

package peer

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/ackproxy/ackproxy/bench/internal/frames"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// haproxyConfig also binds the address that a real broker advertises for its relayed listener, because HAProxy does not
// change the addresses in answers.
const haproxyConfig = `global
    nbthread 2
    maxconn 9900
    ssl-load-extra-del-ext
defaults
    mode tcp
    timeout connect 5s
    timeout client 1h
    timeout server 1h
listen kafka
    bind 127.0.0.1:%d%s
    bind %s:%d
    server broker 127.0.0.1:%d
`

// HAProxy returns the HAProxy in the path, as in the Debian package.
func HAProxy() (*Peer, error) {
	path, err := exec.LookPath("haproxy")
	if err != nil {
		return nil, errors.New("haproxy is not installed (Debian: apt-get install haproxy)")
	}
	version, err := output(path, "-v")
	if err != nil {
		return nil, err
	}
	return &Peer{Name: "haproxy", Title: "HAProxy, TCP mode", Version: word(version, 2), Note: "2 threads", ShareVersion: frames.ShareVersion,
		command: func(at Place) (Command, error) {
			secured := ""
			if at.TLS {
				secured = " ssl ciphersuites TLS_AES_128_GCM_SHA256 crt " + filepath.Join(at.Dir, "tls.crt") // HAProxy finds the key next to it
			}
			file, err := at.write("haproxy.cfg", fmt.Sprintf(haproxyConfig, at.Listen, secured, kafka.RelayHost, at.Upstream, at.Upstream))
			return Command{Args: []string{path, "-db", "-f", file}}, err
		}}, nil
}

func output(name string, args ...string) (string, error) {
	b, err := exec.Command(name, args...).Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", name, err)
	}
	return strings.TrimSpace(string(b)), nil
}

// word returns the n-th word of s, or "" if there are fewer.
func word(s string, n int) string {
	f := strings.Fields(s)
	if n >= len(f) {
		return ""
	}
	return f[n]
}
