//go:build linux

package peer

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/ackproxy/ackproxy/bench/internal/frames"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

var (
	//go:embed kroxylicious/pom.xml
	kroxyliciousPOM string
	//go:embed kroxylicious/Main.java
	kroxyliciousMain string
	//go:embed kroxylicious/log4j2.xml
	kroxyliciousLog string
)

const (
	kroxyliciousVersion = "0.12.0" // the pom has the same version
	kroxyliciousConfig  = `virtualClusters:
- name: bench
  targetCluster:
    bootstrapServers: 127.0.0.1:%d
  gateways:
  - name: default
    portIdentifiesNode:
      bootstrapAddress: 127.0.0.1:%d
      advertisedBrokerAddressPattern: 127.0.0.1
      nodeIdRanges:
      - {name: one, start: 0, end: 0}
`
	kroxyliciousTLS = "    tls: {key: {certificateFile: %[1]s/tls.crt, privateKeyFile: %[1]s/tls.key}}\n"
)

// Kroxylicious returns the newest release on Maven Central, from the cache. With install, it is fetched if it is
// missing. It always listens on all addresses, so it runs only in its own network namespace (fenced).
func Kroxylicious(ctx context.Context, install, fenced bool) (*Peer, error) {
	if err := kafka.Need("java", "JDK 25"); err != nil {
		return nil, err
	}
	jars, err := kafka.Cached("bench-kroxylicious-"+kroxyliciousVersion, func(dir string) error {
		if !install {
			return errors.New("it was not fetched yet: go run ./bench install")
		}
		return fetchKroxylicious(ctx, dir)
	})
	if err != nil {
		return nil, err
	}
	if !fenced && !install {
		return nil, errors.New("it would listen on all addresses of this machine, and no network namespace could be made (that takes root)")
	}
	return &Peer{Name: "kroxylicious", Title: "Kroxylicious", Version: kroxyliciousVersion,
		Note:         "share APIs as version 0, since it closes the connection on others; Java's default options",
		ShareVersion: frames.ShareOldest, Warm: 30 * time.Second,
		command: func(at Place) (Command, error) {
			config := fmt.Sprintf(kroxyliciousConfig, at.Upstream, at.Listen)
			if at.TLS {
				config += fmt.Sprintf(kroxyliciousTLS, at.Dir)
			}
			file, err := at.write("kroxylicious.yaml", config)
			return Command{Args: []string{"java", "-cp", jars + ":" + jars + "/*", "Main", file}}, err
		}}, nil
}

func fetchKroxylicious(ctx context.Context, dir string) error {
	if err := errors.Join(kafka.Need("mvn", "maven"), kafka.Need("javac", "JDK 25")); err != nil {
		return err
	}
	at := Place{Dir: dir}
	pom, err1 := at.write("pom.xml", kroxyliciousPOM)
	main, err2 := at.write("Main.java", kroxyliciousMain)
	_, err3 := at.write("log4j2.xml", kroxyliciousLog)
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	if err := kafka.Run(ctx, "mvn", "-q", "-B", "-ntp", "-f", pom, "dependency:copy-dependencies", "-DoutputDirectory="+dir,
		"-DincludeScope=runtime"); err != nil {
		return err
	}
	if err := kafka.Run(ctx, "javac", "-cp", dir+"/*", "-d", dir, main); err != nil {
		return err
	}
	return os.Remove(filepath.Join(dir, "Main.java"))
}
