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

// InstallACLTool writes kafka-acls.sh into a directory.
func InstallACLTool(ctx context.Context, dir string) error {
	cmd, err := tool(ctx, "AclCommand")
	if err != nil {
		return err
	}
	script := "#!/bin/sh\nexec '" + strings.Join(cmd.Args, "' '") + "' \"$@\"\n"
	return os.WriteFile(filepath.Join(dir, "kafka-acls.sh"), []byte(script), 0o700)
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
