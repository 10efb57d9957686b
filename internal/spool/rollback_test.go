package spool

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
	"time"
)

// stored writes the files of the queue "q", and returns the directory of the spool.
func stored(t *testing.T, files map[string][]byte) string {
	t.Helper()
	dir, all := t.TempDir(), fstest.MapFS{lockFile: {}}
	for name, data := range files {
		all[filepath.Join("q-q", name)] = &fstest.MapFile{Data: data}
	}
	if err := os.CopyFS(dir, all); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestRollback(t *testing.T) {
	t.Parallel()
	type files = map[string][]byte
	abc, starts := image("a", "b", "c")
	d, _ := image("d")
	new1, new2 := segmentName{1, secret}.path(""), segmentName{2, secret}.path("")
	old1, old2 := segmentName{number: 1}.path(""), segmentName{number: 2}.path("")
	at := func(number uint64, offset int) []byte { return position{number, int64(offset)}.encode() }
	afterX := len(unmarked("x"))

	for name, c := range map[string]struct {
		files   files
		removed bool // a file was removed after the position was written
		want    string
	}{
		"position inside an entry":   {files{new1: abc, positionFile: at(1, afterX)}, false, "abc"},
		"position at the end":        {files{new1: abc, positionFile: at(1, len(abc))}, false, "abc"},
		"position after the end":     {files{new1: abc, positionFile: at(1, 5000)}, false, "abc"},
		"position matches by chance": {files{new1: abc, positionFile: at(1, starts[1])}, true, "abc"},
		"several numbers used":       {files{new1: abc, new2: d, positionFile: at(7, afterX)}, true, "abcd"},
		"nothing delivered":          {files{new1: abc, new2: d, old1: unmarked("x")}, false, "abcdx"},
		"partly delivered": {
			files{new1: abc, old1: unmarked("x", "y"), positionFile: at(1, afterX)},
			false,
			"yabc",
		},
		"upgrade, then rollback": {
			files{old1: unmarked("x", "y"), new2: abc, old2: unmarked("z"), positionFile: at(1, afterX)},
			false,
			"yabcz",
		},
		"position after a checkpoint": {
			files{new1: abc, checkpointFile: at(1, starts[1]), positionFile: at(2, afterX)},
			true,
			"abc",
		},
		"no rollback, no checkpoint": {files{new1: abc, positionFile: at(1, starts[1])}, false, "bc"},
		"no rollback": {
			files{new1: abc, checkpointFile: at(1, starts[1]), positionFile: at(1, starts[1])},
			true,
			"bc",
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir, changed := stored(t, c.files), time.Now().Add(-time.Hour)
			if c.removed {
				changed = time.Now().Add(time.Hour)
			}
			if err := os.Chtimes(queueDir(dir, "q"), changed, changed); err != nil {
				t.Fatal(err)
			}

			read := ""
			if err := Read(dir, func(_ string, e Entry) error {
				read += string(e.Data)
				return nil
			}); err != nil || read != c.want {
				t.Errorf("Read gives %q instead of %q: %v", read, c.want, err)
			}
			if got := deliverWithRestarts(t, dir); got != c.want+"!" {
				t.Errorf("delivered %q instead of %q", got, c.want+"!")
			}
		})
	}
}

// deliverWithRestarts appends "!", and opens the spool again for each entry that it delivers.
func deliverWithRestarts(t *testing.T, dir string) (delivered string) {
	s := open(t, dir, Options{})
	appendAll(t, queue(t, s, "q"), "!")
	for range 20 {
		s.Close()
		s = open(t, dir, Options{})
		q := queue(t, s, "q")
		texts, entries := next(t, q, 1)
		if len(texts) == 0 {
			wantQuiet(t, s, q)
			break
		}

		delivered += texts[0]
		if err := q.Done(entries); err != nil {
			t.Fatal(err)
		}
	}

	return delivered
}

func TestNewerFormatIsUntouched(t *testing.T) {
	t.Parallel()
	known, _ := image("a", "b")
	for name, content := range map[string]string{
		"../" + versionFile:             "3\n",
		segmentName{1, secret}.path(""): "ackspl02 and more",
		segmentName{3, secret}.path(""): "ackspl03",
		"another-name.spool":            "ackspl10",
	} {
		// Open would cut off the incomplete entry.
		dir := stored(t, map[string][]byte{
			name:                            []byte(content),
			segmentName{2, secret}.path(""): known[:len(known)-1],
		})

		before := contents(t, dir)
		if _, err := Open(dir, Options{}); !errors.Is(err, ErrNewerFormat) {
			t.Errorf("%s: Open returned %v, want ErrNewerFormat", name, err)
		}
		if err := Read(dir, func(string, Entry) error { return nil }); !errors.Is(err, ErrNewerFormat) {
			t.Errorf("%s: Read returned %v, want ErrNewerFormat", name, err)
		}
		if after := contents(t, dir); !maps.Equal(before, after) {
			t.Errorf("%s: files changed from %q to %q, want them untouched", name, before, after)
		}
	}
}

func contents(t *testing.T, dir string) map[string]string {
	all := map[string]string{}
	if err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		all[path] = string(data)
		return err
	}); err != nil {
		t.Fatal(err)
	}

	return all
}
