package rules

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"

	"github.com/ackproxy/ackproxy/internal/util/files"
)

const lastGoodVersion = 1

// lastGood is the copy in state.dir of the rules file, as it was when it could last be used. With it, a proxy that
// restarts after a typo goes on as before. It may have keys and values of headers, so only its owner can read it.
type lastGood struct {
	Version int    `json:"version"`
	File    string `json:"file"`
	Text    []byte `json:"text"` // in base64, because the file may not be UTF-8
}

func lastGoodPath(stateDir, policy string) string {
	return filepath.Join(stateDir, "rules-v1", url.PathEscape(policy)+".json")
}

// readLastGood returns the last good rules that a policy has had from a file.
func readLastGood(stateDir, policy, file string) (*Set, error) {
	if stateDir == "" {
		return nil, fs.ErrNotExist
	}

	path := lastGoodPath(stateDir, policy)
	text, err := files.Read(path)
	if err != nil {
		return nil, err
	}

	var saved lastGood
	if err := json.Unmarshal(text, &saved); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}

	switch {
	case saved.Version != lastGoodVersion:
		return nil, fmt.Errorf("%s has the version %d, and this release reads %d", path, saved.Version, lastGoodVersion)
	case saved.File != absPathOrOriginal(file):
		return nil, fmt.Errorf("%s is the copy of another file, %s", path, saved.File)
	}

	set, _, err := fileSnapshot{path: file, text: string(saved.Text)}.parseRules(nil)
	return set, err
}

// CheckLastGood returns nil if a policy can start without its file. The error is fs.ErrNotExist if there is no copy.
func CheckLastGood(stateDir, policy, file string) error {
	_, err := readLastGood(stateDir, policy, file)
	return err
}

func absPathOrOriginal(path string) string {
	if whole, err := filepath.Abs(path); err == nil {
		return whole
	}
	return path
}

// saveLastGoodRules copies a file whose rules are active.
func (p *Policy) saveLastGoodRules(file fileSnapshot) {
	if p.options.StateDir == "" {
		return
	}

	path := lastGoodPath(p.options.StateDir, p.name)
	text, _ := json.Marshal(lastGood{
		Version: lastGoodVersion,
		File:    absPathOrOriginal(file.path),
		Text:    []byte(file.text),
	}) // cannot fail

	err := files.Replace(path, text)
	if err == nil {
		return
	}
	if removeErr := os.Remove(path); !errors.Is(removeErr, fs.ErrNotExist) { // older rules must not return
		err = errors.Join(err, removeErr)
	}

	p.options.Log.Warn().Err(err).
		Msg("the rules cannot be copied to state.dir, so a restart would fail while their file is broken")
}
