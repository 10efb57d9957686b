// Command audit runs the built-in policy audit as a plugin: an additional audit log. It writes to files and Kafka
// topics, but not to standard output, because the output of a plugin goes to ackproxy's own log.
package main

import (
	"fmt"
	"os"

	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
)

func main() { sdk.ServeObserver("audit", openAuditLog) }

func openAuditLog(config []byte) (policy.Observer, error) {
	return audit.OpenFiles(config, audit.Config{
		AcksOnly:  true,
		TopicName: sdk.TopicName,
		OnError:   func(err error) { fmt.Fprintln(os.Stderr, err) },
	})
}
