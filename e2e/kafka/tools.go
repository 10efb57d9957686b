package kafka

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// ShareGroupsTool returns the command that kafka-share-groups.sh of the newest release would run.
func ShareGroupsTool(ctx context.Context, args ...string) (*exec.Cmd, error) {
	return tool(ctx, "consumer.group.ShareGroupCommand", args...)
}

// toolClasses has the main classes of Kafka's scripts.
var toolClasses = map[string]string{
	"kafka-acls.sh":                   "AclCommand",
	"kafka-configs.sh":                "ConfigCommand",
	"kafka-console-producer.sh":       "ConsoleProducer",
	"kafka-console-share-consumer.sh": "consumer.ConsoleShareConsumer",
	"kafka-topics.sh":                 "TopicCommand",
}

// InstallTools writes the scripts that the manual uses into a directory.
func InstallTools(ctx context.Context, dir string) error {
	for name, class := range toolClasses {
		cmd, err := tool(ctx, class)
		if err != nil {
			return err
		}
		script := "#!/bin/sh\nexec '" + strings.Join(cmd.Args, "' '") + "' \"$@\"\n"
		if err := os.WriteFile(filepath.Join(dir, name), []byte(script), 0o700); err != nil {
			return err
		}
	}
	return nil
}

func tool(ctx context.Context, class string, args ...string) (*exec.Cmd, error) {
	version := Versions[0]
	withTools := bytes.Replace(pom, []byte("kafka_2.13"), []byte("kafka-tools"), 1)
	jars, err := Dependencies(ctx, "kafka-tools-"+version, withTools, "-Dkafka.version="+version)
	if err != nil {
		return nil, err
	}
	java := []string{"-XX:TieredStopAtLevel=1", "-cp", filepath.Join(jars, "*"), "org.apache.kafka.tools." + class}
	return exec.CommandContext(ctx, "java", append(java, args...)...), nil
}
