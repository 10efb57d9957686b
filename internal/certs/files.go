package certs

import (
	"bytes"
	"io/fs"
	"os"
	"regexp"

	"github.com/ackproxy/ackproxy/internal/util/files"
)

// pemFile is a file that a setting names.
type pemFile struct {
	settingKey, path string // path is empty if there is no file
	secrets          Secrets
	reread           RereadFunc // needed if secrets has an Origin
	data             []byte
	err              error // why the file cannot be read
}

// pemFiles are the files of one side of the proxy.
type pemFiles struct{ cert, key, ca, crl pemFile }

func (f *pemFiles) allFiles() [4]*pemFile { return [...]*pemFile{&f.cert, &f.key, &f.ca, &f.crl} }

// fileVersions identifies a version of the files, and of the properties file of each.
type fileVersions [8]fs.FileInfo

func (f *pemFiles) statFiles() (now fileVersions) {
	for i, file := range f.allFiles() {
		if file.path != "" {
			now[2*i], _ = os.Stat(file.path) // readConsistently reports the error
		}
		if origin := file.secrets.Origin.Path; origin != "" {
			now[2*i+1], _ = os.Stat(origin)
		}
	}
	return now
}

func (v fileVersions) equal(other fileVersions) bool {
	for i, a := range v {
		b := other[i]
		if (a == nil) != (b == nil) ||
			(a != nil && !(os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size())) {
			return false
		}
	}
	return true
}

// readConsistently reads all files in the same version. Kubernetes replaces all files of a Secret at once, by moving
// the link ..data, so a key could be newer than the certificate that was read before it. If a file changes meanwhile,
// all are read again. If that never ends, it returns an empty stamp, so that the files are checked again soon.
func (f *pemFiles) readConsistently() fileVersions {
	for range 3 {
		before := f.statFiles()
		for _, file := range f.allFiles() {
			if file.path != "" {
				file.data, file.err = file.readPEM(file == &f.ca)
			}
		}
		if before.equal(f.statFiles()) {
			return before
		}
	}

	return fileVersions{}
}

func (f *pemFile) readPEM(isTrustStore bool) (data []byte, err error) {
	if f.secrets.Origin.Path != "" {
		path, secrets, err := f.reread(f.secrets.Origin, f.settingKey)
		if err != nil {
			return nil, err
		}
		f.path = path
		f.secrets = secrets
	}

	if f.secrets.Inline != "" {
		return f.secrets.toPEM([]byte(f.secrets.Inline), isTrustStore)
	}
	data, err = files.Read(f.path)
	if err != nil {
		return nil, err
	}
	return f.secrets.toPEM(data, isTrustStore)
}

var pemBoundary = regexp.MustCompile(`-----(BEGIN|END) [A-Z0-9 ]+-----`)

// normalizePEM puts each boundary at the start of a line. Package pem silently skips a block that is indented, or that
// follows a file without a final line end. DER stays as it is.
func normalizePEM(data []byte) []byte {
	text := files.Text(data)
	if bytes.IndexByte(text, 0) >= 0 { // a bundle of which only a part is in UTF-16
		text = bytes.ReplaceAll(text, []byte{0}, nil)
	}
	if !pemBoundary.Match(text) {
		return data
	}
	text = pemBoundary.ReplaceAll(text, []byte("\n$0\n"))
	return bytes.ReplaceAll(text, []byte("-----\n\n"), []byte("-----\n")) // an empty line would end the headers
}
