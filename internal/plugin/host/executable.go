package host

import (
	"bytes"
	"debug/elf"
	"debug/macho"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime"
	"strings"

	"github.com/ackproxy/ackproxy/internal/util/files"
)

// This file says why a plugin's file cannot run. It is asked only after a failure, because an emulator may run a binary
// for another processor.

const thisPlatform = runtime.GOOS + "/" + runtime.GOARCH

var (
	elfArchitectures = map[elf.Machine]string{
		elf.EM_X86_64: "amd64", elf.EM_AARCH64: "arm64", elf.EM_386: "386", elf.EM_ARM: "arm",
		elf.EM_PPC64: "ppc64le", elf.EM_S390: "s390x", elf.EM_RISCV: "riscv64", elf.EM_LOONGARCH: "loong64",
	}
	machoArchitectures = map[macho.Cpu]string{macho.CpuAmd64: "amd64", macho.CpuArm64: "arm64"}
)

// fileSignatures has the first bytes of files that are mistaken for executables.
var fileSignatures = []struct{ prefix, cause string }{
	{"MZ", "it was built for Windows; build it for " + thisPlatform},
	{"\xef\xbb\xbf", "it begins with a byte order mark; save it as UTF-8 without one"},
	{"\xff\xfe", "it is saved as UTF-16; save it as UTF-8 without a byte order mark"},
	{"\xfe\xff", "it is saved as UTF-16; save it as UTF-8 without a byte order mark"},
	{"\x1f\x8b", "it is compressed; unpack it"},
	{"PK\x03\x04", "it is a zip or jar file; unpack it, or name its interpreter in path and the file in args"},
	{"!<arch>", "it is a library; build a package main"},
	{"version https://git-lfs", "it is a pointer of Git LFS; run git lfs pull"},
}

// explainStartError adds the cause to the error of a process that could not be started.
func explainStartError(path string, err error) error {
	cause := findFaultInExecutable(path)
	if cause == "" && errors.Is(err, fs.ErrPermission) {
		cause = "this user may not execute it or its interpreter, or its file system is mounted with noexec"
	}
	if cause == "" {
		return err
	}
	return fmt.Errorf("%w (%s)", err, cause)
}

// findFaultInExecutable returns why a file cannot run on this machine, or "".
func findFaultInExecutable(path string) (cause string) {
	file, info, err := files.Open(path)
	if err != nil {
		return ""
	}
	defer file.Close()

	const maxFirstLine = 256 // as in Linux
	head, _ := io.ReadAll(io.LimitReader(file, maxFirstLine))
	for _, signature := range fileSignatures {
		if bytes.HasPrefix(head, []byte(signature.prefix)) {
			return signature.cause
		}
	}

	switch {
	case info.Size() == 0:
		return "the file is empty"
	case bytes.HasPrefix(head, []byte("#!")):
		firstLine, _, _ := strings.Cut(string(head[2:]), "\n")
		return findFaultInFirstLine(firstLine)
	case bytes.HasPrefix(head, []byte(elf.ELFMAG)):
		return findFaultInELF(file, info.Size())
	}

	if binary, err := macho.NewFile(file); err == nil {
		return describeOtherPlatform("darwin", machoArchitectures[binary.Cpu])
	}
	if _, err := macho.NewFatFile(file); err == nil {
		return describeOtherPlatform("darwin", runtime.GOARCH)
	}
	return "it is no binary, and its first line names no interpreter, as #!/usr/bin/env python3 does"
}

func findFaultInFirstLine(line string) (cause string) {
	words := strings.Fields(line)
	switch {
	case strings.Contains(line, "\r"):
		return "its lines end with a carriage return, as on Windows; save it with LF line endings"
	case len(words) == 0:
		return "its first line names no interpreter"
	case isMissing(words[0]):
		return fmt.Sprintf("the interpreter in its first line, %q, does not exist", words[0])
	}
	return ""
}

func findFaultInELF(file io.ReaderAt, size int64) (cause string) {
	const damaged = "it is cut off or damaged; copy it again"
	binary, err := elf.NewFile(file)
	if err != nil {
		return damaged
	}

	system := "linux"
	if binary.OSABI == elf.ELFOSABI_FREEBSD {
		system = "freebsd"
	}
	if cause := describeOtherPlatform(system, elfArchitectures[binary.Machine]); cause != "" {
		return cause
	}
	if binary.Entry == 0 {
		return "it is a library or an object file; build an executable"
	}

	for _, segment := range binary.Progs {
		if segment.Off+segment.Filesz > uint64(size) {
			return damaged
		}
		if segment.Type != elf.PT_INTERP {
			continue
		}

		name, _ := io.ReadAll(segment.Open())
		if loader := strings.TrimRight(string(name), "\x00"); isMissing(loader) {
			return fmt.Sprintf("it needs the C library's loader %q, which does not exist here; link it statically, "+
				"in Go with CGO_ENABLED=0", loader)
		}
	}
	return ""
}

// describeOtherPlatform returns "" for the platform of this process. An empty architecture is not known.
func describeOtherPlatform(system, architecture string) string {
	switch platform := system + "/" + architecture; {
	case platform == thisPlatform:
		return ""
	case architecture == "":
		return "it was built for another processor; build it for " + thisPlatform
	default:
		return "it was built for " + platform + "; build it for " + thisPlatform
	}
}

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}
