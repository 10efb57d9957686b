package certs

import (
	"bytes"
	"errors"
	"os"
	"strconv"
	"testing"
)

// Both files contain their version, and a link moves to the next version all the time.
func TestFilesAreConsistent(t *testing.T) {
	dir := t.TempDir()
	publish := func(generation int) error {
		name := strconv.Itoa(generation)
		return errors.Join(os.Mkdir(dir+"/"+name, 0o700), os.WriteFile(dir+"/"+name+"/cert", []byte(name), 0o600),
			os.WriteFile(dir+"/"+name+"/key", []byte(name), 0o600),
			os.Symlink(name, dir+"/new"), os.Rename(dir+"/new", dir+"/data"))
	}

	if err := publish(0); err != nil {
		t.Fatal(err)
	}

	published := make(chan error)
	go func() {
		var err error
		for generation := 1; generation < 300 && err == nil; generation++ {
			err = publish(generation)
		}
		published <- err
	}()

	s := pemFiles{cert: pemFile{path: dir + "/data/cert"}, key: pemFile{path: dir + "/data/key"}}
	for whole, torn := 0, 0; ; {
		select {
		case err := <-published:
			if err != nil || whole == 0 || torn > 0 {
				t.Errorf("got the error %v, %d consistent reads and %d torn ones, want only consistent reads",
					err, whole, torn)
			}
			return
		default:
		}

		if s.readConsistently() == (fileVersions{}) {
			continue // reported as inconsistent
		}
		if s.cert.err == nil && s.key.err == nil && bytes.Equal(s.cert.data, s.key.data) {
			whole++
		} else {
			torn++
		}
	}
}
