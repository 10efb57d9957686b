// Package buildinfo knows the version of the program.
package buildinfo

import (
	"cmp"
	"regexp"
	"runtime"
	"runtime/debug"
)

// Release is the version of ackproxy. The Makefile reads it from this line, and "make docs" writes it into the charts,
// the packages and the manual.
const Release = "0.17.0"

// KafkaSchema is the Kafka release whose message schemas are read.
const KafkaSchema = "4.4"

// Info describes this build.
type Info struct {
	Version     string `json:"version"`
	Commit      string `json:"commit"`
	KafkaSchema string `json:"kafka_schema"`
	GoVersion   string `json:"go_version"`
}

// ReadVersion returns what was set at build time. Otherwise the version is Release, and the commit is the one that the
// Go tool has recorded.
func ReadVersion() Info {
	v := Info{Version: cmp.Or(version, Release), Commit: commit, KafkaSchema: KafkaSchema, GoVersion: runtime.Version()}
	info, _ := debug.ReadBuildInfo()
	if info == nil {
		info = &debug.BuildInfo{}
	}

	for _, s := range info.Settings {
		if s.Key == "vcs.revision" && v.Commit == "" {
			v.Commit = s.Value
		}
	}

	if v.Commit == "" {
		v.Commit = commitFromModuleVersion(info.Main.Version)
	}
	return v
}

var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})\b`)

// commitFromModuleVersion returns the commit in a module version. "go install MODULE@VERSION" records it nowhere else.
func commitFromModuleVersion(moduleVersion string) string {
	if m := pseudoVersion.FindStringSubmatch(moduleVersion); m != nil {
		return m[1]
	}
	return "unknown"
}

var version, commit string

// Set stores what the linker has written into package main. Call it before anything reads the version.
func Set(linkedVersion, linkedCommit string) {
	version = linkedVersion
	commit = linkedCommit
}
