package host

import (
	"bytes"
	"crypto/sha256"
	"debug/elf"
	"debug/macho"
	"encoding/binary"
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func encodeHeaders(t *testing.T, parts ...any) string {
	var file bytes.Buffer
	for _, part := range parts {
		if err := binary.Write(&file, binary.LittleEndian, part); err != nil {
			t.Fatal(err)
		}
	}
	return file.String()
}

// elfWithLoader returns a binary that has nothing but the name of its loader.
func elfWithLoader(t *testing.T, machine elf.Machine, loader string) string {
	const headerSize, segmentSize = 64, 56
	header := elf.Header64{
		Type: uint16(elf.ET_EXEC), Machine: uint16(machine), Version: 1, Entry: 1,
		Phoff: headerSize, Ehsize: headerSize, Phentsize: segmentSize, Phnum: 1,
	}
	copy(header.Ident[:], elf.ELFMAG+"\x02\x01\x01")
	segment := elf.Prog64{Type: uint32(elf.PT_INTERP), Off: headerSize + segmentSize, Filesz: uint64(len(loader) + 1)}
	return encodeHeaders(t, header, segment, []byte(loader+"\x00"))
}

func TestStartNamesWhatIsWrongWithTheFile(t *testing.T) {
	t.Parallel()
	forMac := encodeHeaders(t, macho.FileHeader{Magic: macho.Magic64, Cpu: macho.CpuPpc64}, uint32(0))
	causes := map[string]string{
		elfWithLoader(t, elf.EM_S390, "/absent"): "built for linux/s390x; build it for " + thisPlatform,
		elf.ELFMAG + "\x02\x01\x01":              "cut off",
		forMac:                                   "another processor",
		"MZ\x90\x00":                             "Windows",
		"":                                       "empty",
		"print('hello')\n":                       "names no interpreter",
		"\xef\xbb\xbf#!/bin/sh\n":                "byte order mark",
		"#!/bin/sh\r\nexit\r\n":                  "carriage return",
		"#!/usr/bin/env sh\r\nexit\r\n":          "carriage return",
		"#!/absent/python3\n":                    `"/absent/python3", does not exist`,
		"\x1f\x8b\x08":                           "compressed",
		"#!/bin/sh\necho broken >&2; exit 3\n":   `(exit status 3); it last printed "broken"`,
	}
	for machine, architecture := range elfArchitectures {
		if runtime.GOOS == "linux" && architecture == runtime.GOARCH {
			causes[elfWithLoader(t, machine, "/absent/ld-musl.so")] = `loader "/absent/ld-musl.so"`
		}
	}

	for content, want := range causes {
		s := spec(t, "", nil)
		s.Path = filepath.Join(testkit.ShortTempDir(t), "plugin")
		s.SHA256 = fmt.Sprintf("%x", sha256.Sum256([]byte(content)))
		testkit.WriteProgram(t, s.Path, []byte(content))

		if _, err := Start(t.Context(), s, logTo(t)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: got %v, want %q", content, err, want)
		}
	}

	if cause := findFaultInExecutable(self.Path); cause != "" {
		t.Errorf("a binary that runs: got the fault %q, want none", cause)
	}
}
