package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// cgroup is a control group with a memory limit and without swap, as a container has.
type cgroup struct {
	dir string
	v1  bool
}

var ownV1 = regexp.MustCompile(`(?m)^\d+:memory:(.*)$`)

// defaultParent returns the cgroup of this process with version 1. With version 2 it returns the root, because a cgroup
// with processes cannot limit its children there.
func defaultParent() string {
	text, _ := os.ReadFile("/proc/self/cgroup") // without the file, newCgroup fails
	if own := ownV1.FindSubmatch(text); own != nil {
		return filepath.Join("/sys/fs/cgroup/memory", string(own[1]))
	}
	return "/sys/fs/cgroup"
}

// newCgroup creates a cgroup below parent. The caller must remove it.
func newCgroup(parent string, limit int64) (*cgroup, error) {
	dir, err := os.MkdirTemp(parent, "ackproxy-")
	if err != nil {
		return nil, fmt.Errorf("%w (run this as root, or name a cgroup that you own with -parent)", err)
	}
	_, err = os.Stat(filepath.Join(dir, "memory.limit_in_bytes"))
	c := &cgroup{dir: dir, v1: err == nil}
	limitFile, swapFile, swap := "memory.max", "memory.swap.max", int64(0)
	if c.v1 {
		limitFile, swapFile, swap = "memory.limit_in_bytes", "memory.memsw.limit_in_bytes", limit
	}
	if err := c.write(limitFile, limit); err != nil {
		return nil, errors.Join(err, c.remove())
	}
	if err := c.write(swapFile, swap); err != nil && !errors.Is(err, os.ErrNotExist) { // not every kernel counts swap
		return nil, errors.Join(err, c.remove())
	}
	return c, nil
}

func (c *cgroup) write(name string, value int64) error {
	f, err := os.OpenFile(filepath.Join(c.dir, name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = fmt.Fprint(f, value)
	return errors.Join(err, f.Close())
}

func (c *cgroup) remove() error { return os.Remove(c.dir) }

// wrap returns a script in dir that runs a program in the cgroup. The program is copied from within the cgroup, so that
// its pages count against the limit, as on a node that has just started it.
func (c *cgroup) wrap(program, dir string) (string, error) {
	script := filepath.Join(dir, "in-cgroup")
	text := fmt.Sprintf("#!/bin/sh -e\necho $$ > %[1]q\ndd if=%[2]q of=%[3]q bs=1M conv=fsync status=none\nchmod +x %[3]q\nexec %[3]q \"$@\"\n",
		filepath.Join(c.dir, "cgroup.procs"), program, filepath.Join(dir, "ackproxy-copy"))
	return script, os.WriteFile(script, []byte(text), 0o700)
}

// kills returns how many processes the kernel has killed in the cgroup.
func (c *cgroup) kills() (int64, error) {
	if c.v1 {
		return c.read("memory.oom_control", "oom_kill")
	}
	return c.read("memory.events", "oom_kill")
}

// anonymous returns the bytes in use that the kernel cannot reclaim by dropping or writing files.
func (c *cgroup) anonymous() (int64, error) {
	if c.v1 {
		return c.read("memory.stat", "rss")
	}
	return c.read("memory.stat", "anon")
}

func (c *cgroup) read(name, key string) (int64, error) {
	text, err := os.ReadFile(filepath.Join(c.dir, name))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if value, found := strings.CutPrefix(line, key+" "); found {
			return strconv.ParseInt(strings.TrimSpace(value), 10, 64)
		}
	}
	return 0, fmt.Errorf("%s has no %s", name, key)
}
