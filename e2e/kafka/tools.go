package kafka

import (
	"bytes"
	"context"
	"os/exec"
	"path/filepath"
)

// ShareGroupsTool returns the command that kafka-share-groups.sh of the newest release would run.
func ShareGroupsTool(ctx context.Context, args ...string) (*exec.Cmd, error) {
	version := Versions[0]
	withTools := bytes.Replace(pom, []byte("kafka_2.13"), []byte("kafka-tools"), 1)
	jars, err := Dependencies(ctx, "kafka-tools-"+version, withTools, "-Dkafka.version="+version)
	if err != nil {
		return nil, err
	}
	java := []string{"-XX:TieredStopAtLevel=1", "-cp", filepath.Join(jars, "*"), "org.apache.kafka.tools.consumer.group.ShareGroupCommand"}
	return exec.CommandContext(ctx, "java", append(java, args...)...), nil
}
